"""fedbus reads a SigLIP from its safetensors, and computes what transformers does."""

from __future__ import annotations

import json
from pathlib import Path

import numpy as np
import pytest
from safetensors.numpy import load_file, save_file
from tokenizers import Tokenizer, models, normalizers, pre_tokenizers, trainers

from fedbus.artifacts.engines.sessions import InferenceSession
from fedbus.artifacts.engines.step import StepEngine
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.graph_names import INPUTS
from fedbus.artifacts.manifest import artifact_paths
from fedbus.artifacts.siglip.build import SiglipBuild
from fedbus.artifacts.siglip.files import NeedsTorchError, SiglipFiles
from fedbus.artifacts.siglip.texts import embed_texts
from fedbus.artifacts.siglip.tokens import tokenizer_for
from tests.support.tiny_siglip import SIDE, TEXT_LENGTH, write_siglip


@pytest.fixture
def siglip(tmp_path: Path) -> Path:
    return write_siglip(tmp_path / "siglip")


@pytest.mark.parametrize("stored_as", ["float32", "float16", "bfloat16"])
def test_both_encoders_agree_with_transformers(siglip: Path, tmp_path: Path, stored_as: str) -> None:
    import torch
    from transformers import SiglipModel

    SiglipModel.from_pretrained(siglip, dtype=stored_as).save_pretrained(tmp_path / "saved")
    (tmp_path / "saved" / "model.safetensors").replace(siglip / "model.safetensors")
    model = SiglipModel.from_pretrained(siglip, dtype="float32")
    pixels = np.random.default_rng(0).standard_normal((3, 3, SIDE, SIDE), np.float32)
    # More texts than fit into one batch.
    texts = ["Red photo", "blue"] * 9
    ids = torch.zeros((len(texts), TEXT_LENGTH), dtype=torch.int64)
    ids[:, :2] = torch.tensor([[3, 2], [5, 0]] * 9)
    with torch.no_grad():
        expected = model(input_ids=ids, pixel_values=torch.from_numpy(pixels))
    features = expected.vision_model_output.pooler_output.numpy()

    files = SiglipFiles(str(siglip))
    embeddings = embed_texts(files, texts, threads=1)
    np.testing.assert_allclose(embeddings, expected.text_embeds, atol=1e-5)
    logits = files.logit_scale * expected.image_embeds.numpy() @ embeddings.T + files.logit_bias
    np.testing.assert_allclose(logits, expected.logits_per_image, atol=1e-5)

    manifest = SiglipBuild(files).write(tmp_path, "a command")
    paths = artifact_paths(manifest, tmp_path)
    (exact,) = InferenceSession(str(paths["exact_prefix"])).run(None, {INPUTS: pixels})
    np.testing.assert_allclose(exact, features, atol=1e-4)
    in_int8 = StepEngine(manifest, paths).features(pixels)
    assert np.linalg.norm(in_int8 - features) < 0.05 * np.linalg.norm(features)


def test_a_text_may_fill_all_positions(siglip: Path) -> None:
    files = SiglipFiles(str(siglip))
    assert np.linalg.norm(embed_texts(files, ["red " * TEXT_LENGTH], threads=1)) == pytest.approx(1)
    with pytest.raises(ExportError, match=f"has {TEXT_LENGTH + 1}"):
        embed_texts(files, ["red " * (TEXT_LENGTH + 1)], threads=1)


@pytest.mark.parametrize("split", [pre_tokenizers.Metaspace(), pre_tokenizers.ByteLevel()], ids=["blanks", "bytes"])
def test_a_part_of_the_tokenizer_gives_the_ids_of_the_whole(tmp_path: Path, split: object) -> None:
    whole = Tokenizer(models.BPE(unk_token="<unk>", byte_fallback=True))
    whole.normalizer = normalizers.Replace("ß", "ss")
    whole.pre_tokenizer = split
    trainer = trainers.BpeTrainer(special_tokens=["<unk>", "<0xC3>", "<0xA9>"], show_progress=False)
    whole.train_from_iterator(["a photo of a glass of lemonade, a lemon, a melon and an onion"], trainer)
    file = tmp_path / "tokenizer.json"
    whole.save(str(file))
    for texts in (["a glaß of melonade", "café 猫", ""], ["a<unk>lemon"]):
        part = tokenizer_for(file, texts)
        assert [part.encode(text).ids for text in texts] == [whole.encode(text).ids for text in texts]
    assert tokenizer_for(file, ["lemon"]).get_vocab_size() < whole.get_vocab_size() / 2


@pytest.mark.parametrize("size", [0, 100, 50_000])
def test_incomplete_weights_are_named_and_not_left_to_transformers(siglip: Path, size: int) -> None:
    file = siglip / "model.safetensors"
    file.write_bytes(file.read_bytes()[:size])
    with pytest.raises(ExportError) as raised:
        SiglipFiles(str(siglip))
    assert type(raised.value) is ExportError
    assert str(file) in raised.value.message


@pytest.mark.parametrize(
    "change",
    [
        {"model_type": "vit"},
        {"architectures": ["SiglipForImageClassification"]},
        {"vision_config": {"hidden_act": "relu"}},
        {"vision_config": {"num_hidden_layers": 2, "num_attention_heads": 2, "image_size": 2 * SIDE}},
    ],
)
def test_other_layers_are_left_to_transformers(siglip: Path, change: dict[str, object]) -> None:
    file = siglip / "config.json"
    file.write_text(json.dumps(json.loads(file.read_text()) | change))
    with pytest.raises(NeedsTorchError):
        SiglipBuild(SiglipFiles(str(siglip)))


def test_a_missing_weight_is_named(siglip: Path) -> None:
    weights = load_file(siglip / "model.safetensors")
    del weights["vision_model.head.probe"]
    save_file(weights, siglip / "model.safetensors")
    with pytest.raises(NeedsTorchError, match=r"head\.probe"):
        SiglipBuild(SiglipFiles(str(siglip)))
