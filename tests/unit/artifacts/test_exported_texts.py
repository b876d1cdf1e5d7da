"""An exported text classifier gives the training's answers in each library that its README.md names."""

from __future__ import annotations

import re
import shutil
from pathlib import Path
from typing import Any

import numpy as np
import onnxruntime
import pytest
import torch
from huggingface_hub import hf_hub_download
from numpy.typing import NDArray
from transformers import AutoModel, AutoModelForSequenceClassification, BertConfig, DistilBertConfig, RobertaConfig

from fedbus.artifacts.exported.web_files import web_graph
from fedbus.artifacts.sources.text_models import load_text_classifier
from fedbus.data.tokens import PADDING, TOKENIZER_NAME, open_tokenizer
from fedbus.models.export import INFERENCE, write_model
from fedbus.models.run_model import ExportFormat
from tests.support.exported_models import model_of
from tests.support.hub import hub_model
from tests.unit.artifacts.test_text_classifier import SIZES, build, with_tokenizer

pytestmark = pytest.mark.large
TOKENS = 16
TEXTS = ["You have WON a Prize!", "Größe, café", "東京は晴れ Привет 😀", "A long text about Apples and Paris. " * 5]
SMALL = {"hidden_size": 4, "num_hidden_layers": 1, "num_attention_heads": 1, "initializer_range": 0.5}


def logits_of(graph: Path, ids: NDArray[Any]) -> Any:
    session = onnxruntime.InferenceSession(graph)
    return session.run(None, {session.get_inputs()[0].name: ids})[0]


def run_program(marker: str) -> dict[str, Any]:
    """Run the README's program that contains ``marker`` on ``TEXTS``, and return its variables."""
    programs = re.findall(r"(?s)```python\n(.*?)```", Path("README.md").read_text())
    (program,) = [program for program in programs if marker in program]
    variables: dict[str, Any] = {"TEXTS": TEXTS}
    exec(re.sub("(?m)^texts = .*", "texts = TEXTS", program), variables)
    return variables


@pytest.mark.parametrize(
    ("name", "vocabulary"),
    [("google-bert/bert-base-cased", 28_996), ("sentence-transformers/paraphrase-multilingual-MiniLM-L12-v2", 250_037)],
    ids=["cased", "multilingual"],
)
@pytest.mark.in_ci("cased")
def test_every_program_follows_the_tokenizer_of_the_training(
    name: str, vocabulary: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    base, out = tmp_path / "base", tmp_path / "out"
    torch.manual_seed(0)
    AutoModel.from_config(BertConfig(vocab_size=vocabulary, intermediate_size=4, **SMALL)).save_pretrained(base)
    with hub_model(name, [TOKENIZER_NAME]):
        shutil.copyfile(hf_hub_download(name, TOKENIZER_NAME), base / TOKENIZER_NAME)
    manifest = build(load_text_classifier(str(base), classes=("a", "b", "c"), tokens=TOKENS), tmp_path / "artifacts")
    write_model(model_of(tmp_path / "artifacts"), out)
    trained_ids = open_tokenizer(base).encode_texts(TEXTS, TOKENS)
    trained_ids[trained_ids == PADDING] = manifest.model.padding
    expected = logits_of(out / INFERENCE, trained_ids.astype(np.float32))

    monkeypatch.chdir(out)
    np.testing.assert_allclose(run_program("InferenceSession")["logits"], expected, atol=1e-5)
    with_transformers = run_program("AutoTokenizer")
    np.testing.assert_allclose(with_transformers["logits"], expected, atol=1e-4)
    # transformers.js adds the special tokens first, and cuts a long text afterwards.
    uncut = with_transformers["tokenizer"](TEXTS, padding=True, return_tensors="np")["input_ids"]
    np.testing.assert_allclose(logits_of(web_graph(out, eight_bits=False), uncut[:, :TOKENS]), expected, atol=1e-5)


@pytest.mark.filterwarnings("ignore::FutureWarning")
@pytest.mark.parametrize("family", [DistilBertConfig, RobertaConfig])
@pytest.mark.full
def test_peft_loads_a_head_of_several_layers_with_its_classes_in_the_runs_order(
    family: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    torch.manual_seed(0)
    config = family(id2label={0: "ham", 1: "spam"}, hidden_dim=4, intermediate_size=4, **SMALL, **SIZES)
    AutoModelForSequenceClassification.from_config(config).save_pretrained(tmp_path / "base")
    source = str(with_tokenizer(tmp_path / "base"))
    classifier = load_text_classifier(source, classes=("spam", "ham"), tokens=4, frozen=False)
    build(classifier, tmp_path / "artifacts", "lora:2")
    write_model(model_of(tmp_path / "artifacts"), tmp_path / "out", (ExportFormat.ADAPTER, ExportFormat.ONNX))

    monkeypatch.chdir(tmp_path / "out")
    model = run_program("PeftModel")["model"]
    ids = torch.tensor([[2, 4, 5, 3]])
    expected = logits_of(Path(INFERENCE), ids.float().numpy())
    np.testing.assert_allclose(model(input_ids=ids).logits.detach(), expected, atol=1e-4)
    assert model.config.id2label == {0: "spam", 1: "ham"}
