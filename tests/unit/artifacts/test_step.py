"""Training steps as graphs of standard ONNX operators. Every build compares them with torch."""

from __future__ import annotations

from pathlib import Path

import pytest
import torch
from torch import nn

from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.building.step.decompositions import average_pool_backward, convolution_backward, max_pool_backward
from fedbus.artifacts.building.step.parity_check import FLOAT16_TOLERANCE
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.manifest import STEP, ArtifactManifest, load_manifest
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.sources.declared_model import Model, Vectors
from fedbus.artifacts.sources.language_models import MAX_CLASSES, is_language_model, load_language_model
from fedbus.data.tokens import BYTES
from tests.conftest import BuiltOnce
from tests.unit.artifacts.shared_builds import module_artifacts
from tests.unit.artifacts.zoo import CLASSIFIERS, LANGUAGE_MODELS, MODULES, hugging_face

aten = torch.ops.aten
EXACT = 1e-5


def built(model: Model, mode: str, folder: Path) -> ArtifactManifest:
    return build_artifacts(model, BuildOptions(mode, engines=(STEP,)), folder, command="test")


@pytest.mark.parametrize(
    "name",
    [
        "logistic regression",
        *(pytest.param(name, marks=pytest.mark.large) for name in ("convolutions", "wide convolutions", "attention")),
    ],
)
@pytest.mark.in_ci("logistic regression", "attention")
def test_models_of_many_operators_train_as_in_torch(name: str, built_once: BuiltOnce) -> None:
    build = load_manifest(module_artifacts(built_once, name)).build
    assert build.max_update_error is not None
    assert build.max_update_error < EXACT
    assert build.half_update_error is not None
    assert EXACT < build.half_update_error < FLOAT16_TOLERANCE
    assert build.max_logit_error < EXACT
    assert build.fixed_norms is None


@pytest.mark.large
@pytest.mark.parametrize("name", ["LSTM", "GRU"])
@pytest.mark.in_ci("GRU")
def test_recurrent_models_train_as_in_torch(name: str, tmp_path: Path) -> None:
    assert (built(MODULES[name](), "full", tmp_path).build.max_update_error or 1) < EXACT


@pytest.mark.large
@pytest.mark.parametrize(
    ("name", "mode"),
    [
        (name, mode)
        for name in (*CLASSIFIERS, *LANGUAGE_MODELS)
        for mode in ("full", "head", "last-1", "lora:2", "*.bias")
        # Llama models have no biases.
        if (name, mode) != ("Llama", "*.bias")
    ],
)
# All layers of MobileNet V2 take minutes while other tests use the cores.
@pytest.mark.timeout(900)
@pytest.mark.full
def test_models_of_hugging_face_train_as_in_torch(name: str, mode: str, tmp_path: Path) -> None:
    # LoRA changes all layers alike, and each layer adds seconds to the build.
    changes = {"num_hidden_layers": 1} if (name, mode) == ("ViT", "lora:2") else {}
    base = hugging_face(name, tmp_path / "base", **changes)
    manifest = build_artifacts(base, BuildOptions(mode, engines=(STEP,)), tmp_path / "out", command="test")
    assert manifest.build.max_update_error is not None
    assert manifest.build.max_update_error < EXACT


@pytest.mark.parametrize(
    ("channels", "kernel", "stride", "padding", "dilation", "groups", "transposed"),
    [
        ((6, 4), (3, 2), (2, 1), (1, 0), (1, 2), 2, False),
        ((6, 12), (3, 3), (2, 2), (1, 1), (1, 1), 6, False),
        ((3, 8), (4, 4), (4, 4), (0, 0), (1, 1), 1, False),
        ((6, 4), (3, 3), (2, 2), (1, 1), (1, 1), 2, True),
        ((3, 8), (5,), (3,), (2,), (1,), 1, False),
        # Winograd's method, with tiles that fit the results and tiles that reach beyond them.
        ((16, 17), (3, 3), (1, 1), (0, 1), (1, 1), 1, False),
        ((18, 16), (3, 3), (1, 1), (4, 2), (1, 1), 1, False),
        ((16, 16), (5, 5), (1, 1), (2, 0), (1, 1), 1, False),
    ],
)
def test_gradients_of_convolutions_are_those_of_torch(
    channels: tuple[int, int], kernel: tuple[int, ...], stride: tuple[int, ...], padding: tuple[int, ...],
    dilation: tuple[int, ...], groups: int, transposed: bool,
) -> None:  # fmt: skip
    torch.manual_seed(0)
    inputs, outputs = channels
    images = torch.randn(2, inputs, *(14, 13)[-len(kernel) :])
    weight = torch.randn(*((inputs, outputs // groups) if transposed else (outputs, inputs // groups)), *kernel)
    settings = (stride, padding, dilation, transposed, [0] * len(kernel), groups)
    gradient = torch.randn_like(aten.convolution(images, weight, None, *settings))
    arguments = (gradient, images, weight, [outputs], *settings, [True] * 3)
    for computed, expected in zip(convolution_backward(*arguments), aten.convolution_backward(*arguments), strict=True):
        torch.testing.assert_close(computed, expected, rtol=1e-4, atol=1e-4)


@pytest.mark.parametrize(
    ("kernel", "stride", "padding", "ceiling"),
    [
        ((2, 3), (2, 3), (0, 0), False),
        ((1, 4), (1, 4), (0, 0), False),
        ((5, 2), (5, 2), (0, 0), False),
        ((3, 3), (2, 2), (1, 1), False),
        ((3, 2), (2, 2), (0, 1), True),
    ],
)
@pytest.mark.parametrize("shape", [(2, 3, 12, 12), (2, 16, 12, 8)])
def test_gradients_of_pooling_are_those_of_torch(
    kernel: tuple[int, int], stride: tuple[int, int], padding: tuple[int, int], ceiling: bool, shape: tuple[int, ...]
) -> None:
    torch.manual_seed(0)
    # With few distinct values, many windows have several maxima. The gradient goes to the first.
    images = torch.randint(0, 4, shape).float()
    largest, indices = aten.max_pool2d_with_indices(images, kernel, stride, padding, (1, 1), ceiling)
    arguments = (torch.randn_like(largest), images, kernel, stride, padding)
    expected = aten.max_pool2d_with_indices_backward(*arguments, (1, 1), ceiling, indices)
    torch.testing.assert_close(max_pool_backward(*arguments, (1, 1), ceiling, indices), expected)
    for counts_padding, divisor in ((True, None), (False, None), (True, 5)):
        expected = aten.avg_pool2d_backward(*arguments, ceiling, counts_padding, divisor)
        torch.testing.assert_close(average_pool_backward(*arguments, ceiling, counts_padding, divisor), expected)


class Eigenvalues(nn.Linear):
    def forward(self, vectors: torch.Tensor) -> torch.Tensor:
        values: torch.Tensor = torch.linalg.eigvalsh(super().forward(vectors).unflatten(-1, (3, 3)))
        return values


class FixedBatchSize(nn.Linear):
    def forward(self, vectors: torch.Tensor) -> torch.Tensor:
        return nn.functional.linear(vectors.view(2, 6), self.weight)


def test_an_operator_that_onnx_lacks_is_named_in_the_error(tmp_path: Path) -> None:
    with pytest.raises(ExportError, match=r"^ONNX has no operator for aten\._linalg_eigh, which") as caught:
        built(Model(Eigenvalues(6, 9), Vectors(6), 3), "full", tmp_path)
    assert caught.value.hint
    assert len(str(caught.value)) < 300
    assert not any(tmp_path.iterdir())


def test_a_model_with_a_fixed_batch_size_is_rejected(tmp_path: Path) -> None:
    with pytest.raises(ExportError, match="batches of one size only"):
        built(Model(FixedBatchSize(6, 3), Vectors(6), 3), "full", tmp_path)


def test_a_language_model_without_tokenizer_has_bytes_or_numbers_as_classes(tmp_path: Path) -> None:
    from transformers import GPT2Config, GPT2LMHeadModel

    def saved(tokens: int) -> str:
        config = GPT2Config(vocab_size=tokens, n_positions=8, n_embd=2, n_layer=1, n_head=1)
        GPT2LMHeadModel(config).save_pretrained(tmp_path / str(tokens))
        return str(tmp_path / str(tokens))

    assert is_language_model(saved(256))
    assert load_language_model(saved(256), tokens=8).classes == BYTES
    assert load_language_model(saved(3), tokens=8).classes == ("0", "1", "2")
    assert len(load_language_model(saved(MAX_CLASSES), tokens=8).describe(1).classes) == MAX_CLASSES
    with pytest.raises(ExportError, match="windows of 9 tokens exceed the 8"):
        load_language_model(saved(3), tokens=9)
    with pytest.raises(ExportError, match=r"10,001 tokens; the limit is 10,000"):
        load_language_model(saved(MAX_CLASSES + 1), tokens=8)
