"""A training mode trains the layers that the outputs use last, and no frozen parameters."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest
import torch
from torch import Tensor, nn

from fedbus.artifacts.building.trainable_model import TrainableModel
from fedbus.artifacts.errors import TrainModeError
from fedbus.artifacts.train_mode import parse_mode


class Blocks(nn.Module):
    """A model that defines its output layer first, and layers last that the logits do not use."""

    def __init__(self, returned: Callable[[Tensor, Tensor], Any] = lambda logits, _: logits) -> None:
        super().__init__()
        self.scale = nn.Parameter(torch.ones(()))
        self.out, self.returned = nn.Linear(4, 3), returned
        self.blocks = nn.ModuleList(nn.Sequential(nn.Linear(4, 4), nn.ReLU()) for _ in range(2))
        self.norm, self.auxiliary = nn.LayerNorm(4), nn.Linear(4, 2)

    def forward(self, inputs: Tensor) -> Any:
        hidden = self.norm(inputs)
        for block in self.blocks:
            hidden = hidden + block(hidden)
        return self.returned(self.out(hidden) * self.scale, self.auxiliary(hidden))


class SharedHead(nn.Module):
    """A language model whose output layer shares its weight with the embedding."""

    def __init__(self) -> None:
        super().__init__()
        self.embedding, self.norm = nn.Embedding(5, 4), nn.LayerNorm(4)
        self.blocks = nn.ModuleList([nn.Linear(4, 4), nn.Linear(4, 4)])
        self.head = nn.Linear(4, 5, bias=False)
        self.head.weight = self.embedding.weight

    def forward(self, tokens: Tensor) -> Tensor:
        hidden = self.embedding(tokens)
        for block in self.blocks:
            hidden = block(hidden)
        logits: Tensor = self.head(self.norm(hidden))
        return logits


def trained(model: nn.Module, mode: str, *, tokens: bool = False) -> list[str]:
    wrapped = TrainableModel(model, parse_mode(mode), seed=0, tokens=tokens, example=torch.ones(2, 4))
    return [name for name, parameter in wrapped.plain_parameters() if parameter.requires_grad]


OUT = ["out.weight", "out.bias"]


@pytest.mark.parametrize(
    ("mode", "names"),
    [
        ("head", ["scale", *OUT]),
        ("head-weight", ["out.weight"]),
        ("last-1", ["scale", *OUT, "blocks.1.0.weight", "blocks.1.0.bias"]),
    ],
)
@pytest.mark.parametrize(
    "returned",
    [
        lambda logits, _: logits,
        lambda logits, other: (logits, other),
        lambda logits, other: {"embedding": other, "logits": logits},
    ],
)
def test_the_last_layers_are_those_that_the_logits_use_last(mode: str, names: list[str], returned: Any) -> None:
    assert trained(Blocks(returned), mode) == names


@pytest.mark.parametrize(
    ("mode", "names"),
    [
        ("head", ["embedding.weight"]),
        ("last-1", ["embedding.weight", "norm.weight", "norm.bias", "blocks.1.weight", "blocks.1.bias"]),
    ],
)
def test_a_weight_that_the_head_shares_with_the_embedding_is_part_of_the_head(mode: str, names: list[str]) -> None:
    assert trained(SharedHead(), mode, tokens=True) == names


def test_lora_trains_a_head_with_a_short_name_and_adapts_all_other_layers() -> None:
    # The name of peft's module lora_dropout ends with "out" too.
    names = trained(Blocks(), "lora:2")
    layers = ["blocks.0.0", "blocks.1.0", "auxiliary"]
    assert names == ["scale", *OUT, *(f"{layer}.lora_{matrix}.weight" for layer in layers for matrix in "AB")]


def test_frozen_parameters_stay_frozen_in_every_mode() -> None:
    model = nn.Sequential(nn.Linear(4, 4), nn.ReLU(), nn.Linear(4, 3))
    model[0].requires_grad_(False)
    model[2].bias.requires_grad_(False)
    for mode in ("full", "head", "last-2", "*"):
        assert trained(model, mode) == ["2.weight"]
    assert trained(model, "lora:1") == ["0.lora_A.weight", "0.lora_B.weight", "2.weight"]
    assert [parameter.requires_grad for parameter in model.parameters()] == [False, False, True, False]


@pytest.mark.parametrize("mode", ["full", "head", "2.bias"])
def test_a_mode_with_only_frozen_parameters_is_refused(mode: str) -> None:
    model = nn.Sequential(nn.Linear(4, 4), nn.ReLU(), nn.Linear(4, 3)).requires_grad_(False)
    with pytest.raises(TrainModeError, match=rf"^{mode} trains only parameters that the model freezes \(.*2\.bias"):
        trained(model, mode)


def test_only_the_seed_determines_the_first_lora_matrices() -> None:
    def first_matrix(seed: int) -> Tensor:
        wrapped = TrainableModel(Blocks(), parse_mode("lora:2"), seed=seed, tokens=False, example=torch.ones(2, 4))
        return dict(wrapped.plain_parameters())["blocks.0.0.lora_A.weight"]

    assert torch.equal(first_matrix(1), first_matrix(1))
    assert not torch.equal(first_matrix(1), first_matrix(2))
