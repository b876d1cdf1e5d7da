"""fedbus never runs the code that comes with a model, and never offers to."""

from __future__ import annotations

import ast
import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from fedbus.bus.errors import FedbusError
from release.project import ROOT

LOADERS = {"from_pretrained", "from_config", "pipeline"}
"""The functions of transformers that can import a model's code."""
WITHOUT_CODE = {"PeftModel.from_pretrained"}
"""This adds weights to a model that is loaded already, and has no such argument."""


def unguarded_calls(source: str) -> Iterator[str]:
    """Yield each use of a loader that is not a call with ``trust_remote_code=False``."""
    nodes = list(ast.walk(ast.parse(source)))
    calls = {node.func: node for node in nodes if isinstance(node, ast.Call)}
    for node in nodes:
        is_method = isinstance(node, ast.Attribute) and node.attr in LOADERS
        is_function = isinstance(node, ast.Name) and node.id in LOADERS and node in calls
        if (is_method or is_function) and ast.unparse(node) not in WITHOUT_CODE:
            keywords = calls[node].keywords if node in calls else []
            if "trust_remote_code=False" not in map(ast.unparse, keywords):
                yield ast.unparse(node)


def test_every_call_of_a_loader_forbids_the_code_of_the_model() -> None:
    files = (file for name in ("agents", "artifacts", "bus", "data", "fedbus") for file in (ROOT / name).rglob("*.py"))
    sources = {file: file.read_text() for file in files}
    found = [
        (file.name, call)
        for file, source in sources.items()
        if "from_pretrained" in source or "transformers" in source
        for call in unguarded_calls(source)
    ]
    assert found == []


@pytest.mark.parametrize(
    "source",
    ["a.from_pretrained(b)", "a.from_config(b, trust_remote_code=c)", "pipeline(a)", "partial(a.from_pretrained)"],
)
def test_an_unguarded_call_is_found(source: str) -> None:
    assert len(list(unguarded_calls(source))) == 1


@pytest.fixture
def model(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """A model whose every part needs its own code, and a user who would agree to run it."""
    folder = tmp_path / "model"
    folder.mkdir()
    has_run = tmp_path / "has_run"
    (folder / "own.py").write_text(f"open({str(has_run)!r}, 'w').close()\nclass Own: ...\n")
    classes = ("AutoConfig", "AutoModel", "AutoModelForCausalLM", "AutoModelForImageClassification")
    files = {
        "config.json": {"model_type": "own", "auto_map": dict.fromkeys(classes, "own.Own")},
        "preprocessor_config.json": {"auto_map": {"AutoImageProcessor": "own.Own"}},
        "tokenizer_config.json": {"tokenizer_class": "Own", "auto_map": {"AutoTokenizer": ["own.Own", None]}},
        "vocab.txt": {},
    }
    for name, content in files.items():
        (folder / name).write_text(json.dumps(content))
    questions: list[str] = []
    monkeypatch.setattr("builtins.input", lambda question: questions.append(question) or "y")
    yield folder
    assert questions == []
    assert not has_run.exists()


@pytest.mark.parametrize("kind", ["image", "text", "language", "adapter", "labeller", "tokenizer", "nested"])
def test_a_model_that_needs_its_own_code_is_refused(model: Path, tmp_path: Path, kind: str) -> None:
    import transformers

    from fedbus.agents.labeller.transformers_model import TransformersModel
    from fedbus.artifacts.sources import adapters, hub, image_classifier, language_models, text_models
    from fedbus.data.tokens import open_tokenizer

    def load_part() -> None:
        """Imitate a model of transformers that loads one of its parts, without passing the argument on."""
        with hub.loading(source):
            transformers.AutoConfig.from_pretrained(source)

    source = str(model)
    (tmp_path / "adapter_config.json").write_text(json.dumps({"base_model_name_or_path": source}))
    load = {
        "image": lambda: image_classifier.load_base(source),
        "text": lambda: text_models.load_text_classifier(source),
        "language": lambda: language_models.load_language_model(source, tokens=8),
        "adapter": lambda: adapters.write_merged(str(tmp_path), tmp_path / "cache", lambda _: None),
        "labeller": lambda: TransformersModel(source),
        "tokenizer": lambda: open_tokenizer(model),
        "nested": load_part,
    }[kind]
    assert hub.load_config(source) is None
    with pytest.raises(FedbusError, match="its own code") as raised:
        load()
    assert "trust_remote_code" not in f"{raised.value.message} {raised.value.hint}"
