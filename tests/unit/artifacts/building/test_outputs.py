"""Models that return probabilities, or one output for two classes."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import numpy as np
import pytest
import torch
from torch import nn

from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.building.losses import prepare_loss
from fedbus.artifacts.building.trainable_model import TrainableModel
from fedbus.artifacts.engines.step import StepEngine
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.manifest import STEP, artifact_paths
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.sources.declared_model import Model, Vectors
from fedbus.artifacts.train_mode import parse_mode

INPUTS = torch.linspace(-2, 2, 20).reshape(5, 4)
ANSWERS = torch.tensor([0.0, 1.0, 1.0, 0.0, 1.0])


@pytest.mark.parametrize(
    ("last", "loss"),
    [
        ((nn.Sigmoid(), nn.Flatten(0)), nn.BCELoss()),
        ((nn.Sigmoid(),), nn.BCELoss()),
        ((nn.Flatten(0),), nn.BCEWithLogitsLoss(pos_weight=torch.tensor(3.0))),
        ((), nn.MSELoss()),
    ],
)
def test_a_single_output_belongs_to_the_second_class(
    last: tuple[nn.Module, ...], loss: Callable[..., torch.Tensor]
) -> None:
    torch.manual_seed(0)
    module = nn.Sequential(nn.Linear(4, 1), *last)
    model = TrainableModel(module, parse_mode("full"), seed=0).eval()
    model.read_form(INPUTS, 2)
    logits = model(INPUTS)
    torch.testing.assert_close(logits[:, 1] - logits[:, 0], module[0](INPUTS)[:, 0])
    outputs = module(INPUTS)
    computed = prepare_loss(loss, logits, smoothing=0.1, form=model.form)
    targets = torch.stack([1 - ANSWERS, ANSWERS], 1)
    torch.testing.assert_close(computed(logits, targets), loss(outputs, ANSWERS.reshape(outputs.shape)))


def test_more_classes_need_more_outputs() -> None:
    model = TrainableModel(nn.Linear(4, 1), parse_mode("full"), seed=0)
    model.read_form(INPUTS, 3)
    assert model(INPUTS).shape == (5, 1)


def test_a_model_with_a_sigmoid_function_trains_as_in_torch(tmp_path: Path) -> None:
    base = Model(nn.Sequential(nn.Linear(4, 1), nn.Sigmoid()), Vectors(4), classes=["no", "yes"], loss=nn.BCELoss())
    # The build compares three steps with torch.
    manifest = build_artifacts(base, BuildOptions("full", engines=(STEP,)), tmp_path, command="test")
    assert manifest.step is not None
    assert manifest.step.outputs == (2,)


class Ending(nn.Linear):
    def __init__(self, last):
        torch.manual_seed(0)
        super().__init__(4, 3)
        self.last = last

    def forward(self, vectors):
        return self.last(super().forward(vectors))


def readable(last):
    model = TrainableModel(Ending(last), parse_mode("full"), seed=0).eval()
    model.read_form(INPUTS, 3)
    return model


@pytest.mark.parametrize(
    ("last", "activation"),
    [
        (nn.Softmax(dim=1), "softmax"),
        (lambda x: nn.functional.softmax(x, dim=-1), "softmax"),
        (lambda x: x.softmax(1).view(-1, 3), "softmax"),
        (lambda x: x.exp() / x.exp().sum(1, keepdim=True), "softmax"),
        (lambda x: x.log_softmax(1).exp(), "softmax"),
        (nn.Sigmoid(), "sigmoid"),
        (lambda x: x.sigmoid_(), "sigmoid"),
        (nn.LogSoftmax(dim=1), None),
        (nn.Identity(), None),
    ],
)
def test_probabilities_become_the_logits_before_them(last, activation):
    model = readable(last)
    assert model.form.activation == activation
    torch.testing.assert_close(model(INPUTS).log_softmax(1), Ending(nn.Identity())(INPUTS).log_softmax(1))


@pytest.mark.parametrize(
    ("last", "loss", "expected"),
    [
        (nn.Softmax(1), nn.CrossEntropyLoss(), nn.functional.cross_entropy),
        (nn.Softmax(1), nn.NLLLoss(), nn.functional.cross_entropy),
        (nn.LogSoftmax(1), nn.NLLLoss(), nn.functional.cross_entropy),
        (nn.Softmax(1), nn.MSELoss(), lambda logits, targets: (logits.softmax(1) - targets).square().mean()),
        (nn.Sigmoid(), nn.BCELoss(), nn.functional.binary_cross_entropy_with_logits),
        (nn.Sigmoid(), nn.BCEWithLogitsLoss(), nn.functional.binary_cross_entropy_with_logits),
        (nn.Softmax(1), nn.functional.cross_entropy, nn.functional.cross_entropy),
        (nn.Softmax(1), nn.functional.nll_loss, nn.functional.cross_entropy),
        (nn.Sigmoid(), nn.functional.binary_cross_entropy, nn.functional.binary_cross_entropy_with_logits),
        (nn.Sigmoid(), nn.functional.binary_cross_entropy_with_logits, nn.functional.binary_cross_entropy_with_logits),
    ],
)
def test_a_loss_gets_logits_or_probabilities_as_it_expects(last, loss, expected):
    model, targets = readable(last), torch.eye(3)[[0, 1, 2, 1, 0]]
    computed = prepare_loss(loss, model(INPUTS), smoothing=0, form=model.form)
    torch.testing.assert_close(computed(model(INPUTS), targets), expected(Ending(nn.Identity())(INPUTS), targets))


@pytest.mark.parametrize("last", [nn.Softmax(0), nn.LogSoftmax(0)])
def test_a_softmax_over_the_batch_is_rejected(last):
    with pytest.raises(ExportError, match="another axis"):
        readable(last)


def test_the_artifacts_of_a_model_with_a_softmax_return_even_large_logits(tmp_path):
    module = Ending(nn.Softmax(1))
    manifest = build_artifacts(Model(module, Vectors(4), 3), BuildOptions("full"), tmp_path, command="test")
    assert manifest.base["activation"] == "softmax"
    paths = artifact_paths(manifest, tmp_path)
    engine = StepEngine(manifest, paths)
    engine.begin(np.fromfile(paths["trainable"], np.float32), None)
    expected = Ending(nn.Identity())(1000 * INPUTS).detach()
    np.testing.assert_allclose(engine.predict(1000 * INPUTS.numpy()), expected, rtol=1e-4)
