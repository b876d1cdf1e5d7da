"""Unsuitable models are rejected with a short reason before the build writes any file."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest
import torch
from torch import Tensor, nn

from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.manifest import STEP
from fedbus.artifacts.options import BuildOptions, is_function
from fedbus.artifacts.sources.declared_model import Model, Text, Vectors
from fedbus.artifacts.sources.model_file import load_function


class UserModel(nn.Module):
    """A linear layer followed by a function of its outputs and inputs."""

    def __init__(self, function: Callable[[Tensor, Tensor], object]) -> None:
        super().__init__()
        self.layer, self.function = nn.Linear(4, 3), function

    def forward(self, values: Tensor) -> object:
        return self.function(self.layer(values), values)


def data_dependent(outputs: Tensor, inputs: Tensor) -> Tensor:
    return outputs if inputs.mean() > 0 else -outputs


def failing(outputs: Tensor, _: Tensor) -> Tensor:
    return outputs[:, 9]


def spectrum(outputs: Tensor, _: Tensor) -> Tensor:
    return torch.fft.fft(outputs).abs()


@pytest.mark.parametrize(
    ("module", "reason"),
    [
        ("a file", "not a str"),
        (nn.LazyLinear(3), "has no shape before the first forward pass"),
        (nn.Linear(5, 3), r"called with a batch of shape \[2, 4\], fails: RuntimeError: mat1 and mat2"),
        (UserModel(failing), r"fails in test_check_model\.py, line \d+: `return outputs\[:, 9\]`: IndexError"),
        (nn.Flatten(), "Flatten has no parameters"),
        pytest.param(UserModel(spectrum), "complex numbers, which ONNX does not support", marks=pytest.mark.large),
        (nn.Linear(4, 1), r"returns a tensor of shape \[2, 1\], but 3 classes need \[2, 3\]"),
        (UserModel(lambda outputs, _: outputs.sum()), r"returns a tensor of shape \[\], but 3 classes need"),
        (
            UserModel(lambda outputs, inputs: (inputs, outputs)),
            r"a tuple that starts with a tensor of shape \[2, 4\]",
        ),
        (UserModel(lambda outputs, _: {"scores": outputs}), "returns a dict with the keys scores, and no logits"),
        (UserModel(lambda outputs, inputs: outputs * inputs.mean().item()), "control flow depends on computed values"),
        (
            UserModel(data_dependent),
            r"values in test_check_model\.py, line \d+: `return outputs if inputs.mean\(\) > 0 else -outputs`",
        ),
        (UserModel(lambda outputs, _: outputs.detach()), "no gradient reaches the trained parameters"),
    ],
)
def test_an_unsuitable_model_is_rejected_with_a_short_reason(
    module: nn.Module, reason: str, tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(ExportError, match=reason):
        build_artifacts(
            Model(module, Vectors(4), classes=3),
            BuildOptions("full", engines=(STEP,)),
            tmp_path / "new",
            command="test",
        )
    assert not (tmp_path / "new").exists()
    assert capfd.readouterr().err == ""


def test_a_text_model_must_return_logits_for_every_position(tmp_path: Path) -> None:
    one_position = nn.Sequential(nn.Embedding(7, 4), nn.Flatten(), nn.Linear(20, 7))
    with pytest.raises(ExportError, match=r"one position only; a text model returns logits for every .*\[2, 5, 7\]"):
        build_artifacts(Model(one_position, Text(5), classes=7), BuildOptions("full"), tmp_path, command="test")


class Causal(nn.Module):
    """A standard encoder with a causal mask. `hints` are passed to it along with the mask."""

    def __init__(self, **hints: bool) -> None:
        super().__init__()
        self.embedding, self.head, self.hints = nn.Embedding(7, 4), nn.Linear(4, 7), hints
        self.encoder = nn.TransformerEncoder(nn.TransformerEncoderLayer(4, 2, 8, batch_first=True), 1)

    def forward(self, tokens: Tensor) -> Tensor:
        mask = nn.Transformer.generate_square_subsequent_mask(tokens.shape[1])
        outputs: Tensor = self.head(self.encoder(self.embedding(tokens), mask=mask, **self.hints))
        return outputs


def test_a_causal_mask_without_is_causal_is_rejected_with_a_hint(tmp_path: Path) -> None:
    options = BuildOptions("full", engines=(STEP,))
    with pytest.raises(ExportError, match=r"mask .* causal in test_check_model\.py, line \d+: `outputs") as refused:
        build_artifacts(Model(Causal(), Text(5), classes=7), options, tmp_path, command="test")
    assert "is_causal=True" in refused.value.hint


@pytest.mark.large
@pytest.mark.full
def test_a_model_that_declares_its_mask_as_causal_can_be_built(tmp_path: Path) -> None:
    causal = Model(Causal(is_causal=True), Text(5), classes=7)
    build_artifacts(causal, BuildOptions("full", engines=(STEP,)), tmp_path, command="test")


def test_dropout_is_off_and_recorded_in_the_manifest(tmp_path: Path) -> None:
    torch.manual_seed(1)
    module = nn.Sequential(nn.Linear(4, 8), nn.Dropout(0.5), nn.ReLU(), nn.Dropout(0.0), nn.Linear(8, 3))
    manifest = build_artifacts(Model(module, Vectors(4), 3), BuildOptions("full"), tmp_path, command="test")
    assert manifest.build.dropouts == 1


def test_a_model_file_without_a_function_name_is_rejected_with_a_hint() -> None:
    assert is_function("mine.py")
    with pytest.raises(ExportError) as refused:
        load_function("mine.py")
    assert "mine.py:model" in str(refused.value.hint)


def test_an_error_in_the_file_of_a_model_names_its_line(tmp_path: Path) -> None:
    (tmp_path / "mine.py").write_text("import json\n\ndef model():\n    return json.loads('{')\n")
    with pytest.raises(ExportError, match=r"fails in mine\.py, line 4: `return json.loads\('\{'\)`: JSONDecodeError"):
        load_function(f"{tmp_path / 'mine.py'}:model")
