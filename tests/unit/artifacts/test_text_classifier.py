"""Artifacts for text classification, and the programs with which people use the exported models."""

from __future__ import annotations

import contextlib
import io
import re
from pathlib import Path

import numpy as np
import pytest
import torch
from tokenizers import Tokenizer, models, pre_tokenizers, processors
from transformers import BertConfig, BertModel, DistilBertConfig, DistilBertForSequenceClassification

from fedbus.artifacts.building.build import Buildable, build_artifacts
from fedbus.artifacts.building.step.model_parts import split_model
from fedbus.artifacts.building.trainable_model import TrainableModel
from fedbus.artifacts.class_texts import class_texts
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.exported.inference import inference_model
from fedbus.artifacts.exported.pretrained import (
    find_config,
    is_own,
    write_pretrained,
    write_tokenizer,
    write_tokenizer_settings,
)
from fedbus.artifacts.exported.usage import usage_section
from fedbus.artifacts.manifest import FROM_NAMES_KEY, STEP, ArtifactManifest, artifact_paths
from fedbus.artifacts.model_specs import TextClassifierSpec
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.sources.declared_model import Model, Text
from fedbus.artifacts.sources.text_models import is_text_classifier, load_text_classifier
from fedbus.artifacts.train_mode import parse_mode
from fedbus.artifacts.weights import read_weights, whole_model_roles
from fedbus.data.tokens import TOKENIZER_NAME, open_tokenizer

WORDS = ("[PAD]", "[UNK]", "[CLS]", "[SEP]", "You", "have", "won", "Shall", "we", "meet", "a", "prize")
SIZES = {"vocab_size": len(WORDS), "max_position_embeddings": 24}


@pytest.fixture(scope="module")
def encoder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the folder of a small BERT without a classification head."""
    folder = tmp_path_factory.mktemp("encoder")
    torch.manual_seed(0)
    config = BertConfig(hidden_size=16, num_hidden_layers=2, num_attention_heads=2, intermediate_size=8, **SIZES)
    BertModel(config).save_pretrained(folder)
    return with_tokenizer(folder)


@pytest.fixture(scope="module")
def classifier(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the folder of a small DistilBERT with a head for two classes."""
    folder = tmp_path_factory.mktemp("classifier")
    torch.manual_seed(0)
    config = DistilBertConfig(
        dim=16,
        n_layers=1,
        n_heads=2,
        hidden_dim=8,
        id2label={0: "ham", 1: "spam"},
        label2id={"ham": 0, "spam": 1},
        **SIZES,
    )
    DistilBertForSequenceClassification(config).save_pretrained(folder)
    return with_tokenizer(folder)


def with_tokenizer(folder: Path) -> Path:
    tokenizer = Tokenizer(models.WordLevel({word: id_ for id_, word in enumerate(WORDS)}, unk_token="[UNK]"))
    tokenizer.pre_tokenizer = pre_tokenizers.Whitespace()
    tokenizer.post_processor = processors.BertProcessing(("[SEP]", 3), ("[CLS]", 2))
    tokenizer.save(str(folder / TOKENIZER_NAME))
    return folder


def build(model: Buildable, folder: Path, mode: str = "head") -> ArtifactManifest:
    return build_artifacts(model, BuildOptions(mode, engines=(STEP,)), folder, command="test")


def printed_by_programs(
    manifest: ArtifactManifest, artifacts: Path, out: Path, monkeypatch: pytest.MonkeyPatch
) -> list[str]:
    """Export the model, and return what each program in its README.md prints."""
    files = {role: artifact_paths(manifest, artifacts)[role] for role in whole_model_roles(manifest)}
    weights = read_weights(manifest, files, np.fromfile(artifacts / "trainable.f32", "<f4"))
    out.mkdir()
    (out / "inference.onnx").write_bytes(inference_model(manifest, files, weights))
    write_tokenizer(out, files)
    write_tokenizer_settings(out, manifest, files)
    if is_loadable := not is_own(manifest):
        write_pretrained(out, manifest, weights, find_config(manifest, weights, ()))
    monkeypatch.chdir(out)
    outputs = []
    for program in re.findall(
        r"```python\n(.*?)```", usage_section(manifest, pretrained=is_loadable, onnx="inference.onnx"), re.DOTALL
    ):
        with contextlib.redirect_stdout(io.StringIO()) as output:
            exec(program, {})
        outputs.append(output.getvalue().strip())
    return outputs


@pytest.mark.large
def test_an_encoder_gets_a_head_and_both_exported_programs_agree(
    encoder: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert is_text_classifier(str(encoder))
    model = load_text_classifier(str(encoder), classes=("a", "b", "c"), descriptions={"b": "we meet"}, tokens=12)
    short = torch.tensor([[2, 4, 5, 3], [2, 9, 3, 0]])
    torch.testing.assert_close(model.module(short), model.module(torch.nn.functional.pad(short, (0, 5))))
    manifest = build(model, tmp_path / "artifacts")
    assert manifest.model == model.describe(manifest.model.parameters_total)
    assert class_texts(manifest) == ("a", "b: we meet", "c")
    assert [tensor.shape for tensor in manifest.trainable] == [(3, 3 * 16), (3,)]
    assert TOKENIZER_NAME not in {file.path for file in manifest.files_of(STEP).values()}
    with_onnxruntime, with_transformers = printed_by_programs(
        manifest, tmp_path / "artifacts", tmp_path / "model", monkeypatch
    )
    assert re.fullmatch(r"\['[abc]', '[abc]'\]", with_onnxruntime)
    assert with_onnxruntime == with_transformers


@pytest.mark.large
@pytest.mark.full
def test_a_classifier_keeps_its_head_unless_there_are_other_classes(
    classifier: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    manifest = build(load_text_classifier(str(classifier), classes=("ham", "spam")), tmp_path / "artifacts")
    assert manifest.trainable_count == 2 * 16 + 2
    assert isinstance(manifest.model, TextClassifierSpec)
    assert (manifest.model.classes, manifest.model.tokens) == (("ham", "spam"), 24)
    with_onnxruntime, with_transformers = printed_by_programs(
        manifest, tmp_path / "artifacts", tmp_path / "model", monkeypatch
    )
    assert re.findall("ham|spam", with_onnxruntime) == re.findall("ham|spam", with_transformers)
    assert "centre" in load_text_classifier(str(classifier), classes=("spam", "other")).module.state_dict()


def test_a_torch_module_can_classify_bytes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    layers = torch.nn.Sequential(torch.nn.Embedding(256, 4), torch.nn.Flatten(), torch.nn.Linear(4 * 16, 2))
    manifest = build(Model(layers, Text(16, vocabulary=256), classes=("no", "yes")), tmp_path / "artifacts", "full")
    assert (manifest.kind, manifest.model.input_shape) == ("text-classification", (16,))
    (printed,) = printed_by_programs(manifest, tmp_path / "artifacts", tmp_path / "model", monkeypatch)
    ids = torch.tensor([[*b"You have won a p"], [*b"Shall we meet at"]])
    assert printed == str([("no", "yes")[at] for at in layers(ids).argmax(1).tolist()])


def test_models_that_cannot_classify_texts_are_rejected(encoder: Path, tmp_path: Path) -> None:
    with pytest.raises(ExportError, match="has no classification head"):
        load_text_classifier(str(encoder))
    with pytest.raises(ExportError, match="30 tokens exceed the 24 tokens"):
        load_text_classifier(str(encoder), classes=("a", "b"), tokens=30)
    BertModel.from_pretrained(encoder).save_pretrained(tmp_path)
    with pytest.raises(ExportError, match=r"has no tokenizer\.json"):
        load_text_classifier(str(tmp_path), classes=("a", "b"))


def test_the_backbone_also_passes_on_the_token_ids_if_a_layer_is_trained(encoder: Path) -> None:
    """The trained layer needs them for its attention mask."""
    model = load_text_classifier(str(encoder), classes=("a", "b"), frozen=False)
    trainable = TrainableModel(model.module, parse_mode("last-1"), seed=0, tokens=True).eval()
    order = [name for name, parameter in trainable.plain_parameters() if parameter.requires_grad]
    texts = torch.tensor([[2.0, 4, 5, 6, 3, 0, 0], [2, 7, 3, 0, 0, 0, 0]])
    parts = split_model(trainable, order, texts)
    assert parts.features.shape == (2, 7, 16 + 1)
    with torch.no_grad():
        torch.testing.assert_close(parts.trained(parts.features), trainable(texts))


def test_a_classifier_keeps_its_head_for_its_classes_in_another_order(classifier: Path) -> None:
    own, turned = (load_text_classifier(str(classifier), classes=names) for names in (None, ("spam", "ham")))
    ids = torch.tensor([[2, 4, 5, 3]])
    assert turned.spec.classes == ("spam", "ham")
    assert torch.allclose(turned.module(ids), own.module(ids).flip(1))


def test_a_tokenizer_is_converted_from_a_vocabulary(encoder: Path, tmp_path: Path) -> None:
    BertModel.from_pretrained(encoder).save_pretrained(tmp_path)
    (tmp_path / "vocab.txt").write_text("[PAD]\n[UNK]\n[CLS]\n[SEP]\n[MASK]\nwon\nyou\n")
    for source in (load_text_classifier(str(tmp_path), classes=("a", "b")).tokenizer, tmp_path):
        assert open_tokenizer(source).encode_texts(["You won"], 4).tolist() == [[2, 6, 5, 3]]


@pytest.mark.parametrize("frozen", [True, False])
def test_a_new_head_knows_its_names_and_descriptions(encoder: Path, frozen: bool) -> None:
    classes = ("have_won", "weMeet", "other")
    model = load_text_classifier(str(encoder), classes=classes, descriptions={"other": "a prize"}, frozen=frozen)
    ids = open_tokenizer(encoder).encode_texts(["You have won", "Shall we meet", "what a prize !"], 8).clip(0)
    assert model.module(torch.from_numpy(ids).long()).argmax(1).tolist() == [0, 1, 2]
    assert model.about[FROM_NAMES_KEY]


@pytest.mark.parametrize("classes", [("0", "1"), ("a", "b"), ("prize_1", "prize_2_b"), ("unknown", "words")])
def test_names_without_a_meaning_leave_the_head_random(encoder: Path, classes: tuple[str, ...]) -> None:
    model = load_text_classifier(str(encoder), classes=classes)
    assert model.about[FROM_NAMES_KEY] is False
    assert 0 < model.module.state_dict()["head.weight"].abs().max() < 0.1


def test_a_token_of_every_text_is_not_taken_for_padding(encoder: Path, tmp_path: Path) -> None:
    BertModel.from_pretrained(encoder, pad_token_id=WORDS.index("[CLS]")).save_pretrained(tmp_path)
    model = load_text_classifier(str(with_tokenizer(tmp_path)), classes=("a", "b"))
    assert model.spec.padding == WORDS.index("[PAD]")
