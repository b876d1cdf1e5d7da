"""A build runs a frozen body once for each batch."""

from __future__ import annotations

import pytest
import torch

from fedbus.artifacts.building.frozen_body import remembering_body
from fedbus.artifacts.building.trainable_model import TrainableModel
from fedbus.artifacts.train_mode import parse_mode
from tests.support.small_vit import PIXELS, small_vit


@pytest.mark.parametrize(
    ("mode", "factor", "expected"), [("head", 1, 2), ("last-1", 1, 3), ("lora:2", 1, 3), ("head", torch.nan, 3)]
)
def test_only_finite_results_of_a_frozen_body_are_reused(mode: str, factor: float, expected: int) -> None:
    original = small_vit()
    passes = []
    original.vit.embeddings.register_forward_hook(lambda *_: passes.append(True))
    model = TrainableModel(original, parse_mode(mode), seed=0).eval()
    trained = [name for name, value in model.plain_parameters() if value.requires_grad]
    pixels = factor * torch.from_numpy(PIXELS)
    batches = [pixels[:2], pixels[2:4], pixels[:2]]
    with remembering_body(model, trained), torch.no_grad():
        outputs = [model(batch) for batch in batches]
    assert len(passes) == expected
    torch.testing.assert_close(outputs, [model(batch) for batch in batches], equal_nan=True)
    assert len(passes) == expected + len(batches)
