"""A convolutional labeller runs in onnxruntime, with the results of torch."""

import pytest
import torch
from transformers import ResNetConfig, ResNetForImageClassification

from fedbus.agents.labeller.forward_pass import ForwardPass


@pytest.mark.parametrize(
    ("side", "branches", "uses_torch"),
    [(32, False, False), (40, False, True), (32, True, True)],
    ids=["usual", "another size", "a branch that the export misses"],
)
def test_the_logits_are_those_of_torch(side, branches, uses_torch):
    torch.manual_seed(0)
    model = ResNetForImageClassification(ResNetConfig(embedding_size=8, hidden_sizes=[16], depths=[1])).eval()
    if branches:
        model.resnet.embedder.register_forward_hook(lambda _, inputs, out: 3 * out if inputs[0].any() else out)
    pixels, calls = torch.rand(3, 3, side, side), []
    expected = model(pixels).logits
    forward = ForwardPass(model, {"pixel_values": torch.zeros(1, 3, 32, 32)})
    model.register_forward_pre_hook(lambda *_: calls.append(1))
    torch.testing.assert_close(forward({"pixel_values": pixels}), expected)
    assert bool(calls) == uses_torch
