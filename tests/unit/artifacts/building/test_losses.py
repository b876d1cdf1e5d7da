"""Loss functions of users' models."""

from __future__ import annotations

import numpy as np
import pytest
import torch
from torch import nn
from torch.nn import functional

from fedbus.artifacts.building.losses import cross_entropy, prepare_loss
from fedbus.artifacts.errors import ExportError

OUTPUTS = torch.tensor([[2.0, 0.5, 0.1], [0.3, 0.2, 1.0]])
LABELS = torch.tensor([1, 2])
TARGETS = torch.eye(3)[LABELS]
WEIGHTS = np.array([1.0, 4.0, 2.0])


@pytest.mark.parametrize(
    ("loss", "expected"),
    [
        (nn.CrossEntropyLoss, functional.cross_entropy(OUTPUTS, LABELS)),
        (nn.MultiMarginLoss(), functional.multi_margin_loss(OUTPUTS, LABELS)),
        (
            # The weights are float64, which torch rejects together with class numbers.
            lambda outputs, labels: functional.nll_loss(outputs.log_softmax(-1), labels, torch.from_numpy(WEIGHTS)),
            functional.cross_entropy(OUTPUTS, LABELS, torch.tensor(WEIGHTS).float()),
        ),
    ],
)
def test_classes_of_losses_and_losses_of_class_numbers_work(loss: object, expected: torch.Tensor) -> None:
    torch.testing.assert_close(prepare_loss(loss, OUTPUTS, smoothing=0)(OUTPUTS, TARGETS), expected)


def test_the_cross_entropy_of_a_text_is_that_of_its_tokens() -> None:
    outputs, targets = OUTPUTS.expand(4, 2, 3), TARGETS.expand(4, 2, 3)
    value = prepare_loss(nn.CrossEntropyLoss(), outputs, smoothing=0)(outputs, targets)
    torch.testing.assert_close(value, functional.cross_entropy(OUTPUTS, LABELS))


@pytest.mark.parametrize(
    ("loss", "smoothing", "message"),
    [
        (nn.MultiMarginLoss(), 0.1, "the loss MultiMarginLoss takes class numbers, so it cannot be used with label"),
        (nn.MSELoss(reduction="none"), 0, r"the loss MSELoss returns a tensor of shape \[2, 3\], not a single number"),
        (nn.CosineEmbeddingLoss(), 0, "the loss CosineEmbeddingLoss fails: TypeError"),
        ("mse", 0, "a loss is a function of outputs and targets, not a str"),
    ],
)
def test_losses_that_cannot_work_are_named(loss: object, smoothing: float, message: str) -> None:
    with pytest.raises(ExportError, match=message) as caught:
        prepare_loss(loss, OUTPUTS, smoothing=smoothing)
    assert caught.value.hint or loss == "mse"


def test_the_cross_entropy_is_the_mean_by_the_weights_of_the_rows() -> None:
    logits, labels = torch.tensor([[1.0, 2.0], [0.5, -1.0], [3.0, 0.0]]), torch.tensor([1, 0, 1])
    weights = torch.tensor([2.0, 0.5, 0.0])
    each = torch.nn.functional.cross_entropy(logits, labels, reduction="none")
    targets = torch.nn.functional.one_hot(labels) * weights[:, None]
    torch.testing.assert_close(cross_entropy(logits, targets), each @ weights / weights.sum())
