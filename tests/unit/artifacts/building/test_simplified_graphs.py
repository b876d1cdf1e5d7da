"""Exported graphs omit tokens that the result does not need, and reshapes around matrix products."""

from __future__ import annotations

from collections.abc import Callable

import pytest
import torch
from torch import Tensor, nn
from torch.fx import GraphModule

from fedbus.artifacts.building.losses import cross_entropy
from fedbus.artifacts.building.step.trace import FlatLayout, export_graph, trace_step
from fedbus.artifacts.options import BuildOptions

TOKENS, WIDTH, HEADS = 5, 8, 2


class TransformerBlock(nn.Module):
    """A transformer block followed by a function that selects or combines its tokens."""

    def __init__(self, read: Callable[[Tensor], Tensor]) -> None:
        super().__init__()
        self.read = read
        self.before, self.after = nn.LayerNorm(WIDTH), nn.LayerNorm(WIDTH)
        self.queries, self.keys, self.values = (nn.Linear(WIDTH, WIDTH) for _ in range(3))
        self.wide, self.narrow = nn.Linear(WIDTH, 3 * WIDTH), nn.Linear(3 * WIDTH, WIDTH)

    def forward(self, tokens: Tensor) -> Tensor:
        normed = self.before(tokens)
        heads = [
            part(normed).view(-1, TOKENS, HEADS, WIDTH // HEADS).transpose(1, 2)
            for part in (self.queries, self.keys, self.values)
        ]
        attended = (heads[0] @ heads[1].transpose(-1, -2)).softmax(-1) @ heads[2]
        tokens = tokens + attended.permute(0, 2, 1, 3).flatten(2)
        return self.read(tokens + self.narrow(torch.nn.functional.gelu(self.wide(self.after(tokens)))))


def output_shape(graph: GraphModule, layer: str) -> tuple[object, ...]:
    """Return the shape of a linear layer's result for one example."""
    (weight,) = graph.graph.find_nodes(op="get_attr", target=f"{layer}.weight")
    (linear,) = weight.users
    return tuple(linear.meta["val"].shape[1:])


@pytest.mark.parametrize(
    ("read", "computed"),
    [
        (lambda tokens: tokens[:, 0], 1),
        (lambda tokens: tokens[:, -1], 1),
        (lambda tokens: tokens.mean(1), TOKENS),
        (lambda tokens: tokens[:, 0] + tokens[:, 1], TOKENS),
    ],
    ids=["first", "last", "mean", "two"],
)
def test_the_last_layer_computes_only_the_token_that_is_read(read: Callable[[Tensor], Tensor], computed: int) -> None:
    torch.manual_seed(3)
    model = TransformerBlock(read)
    tokens = torch.randn(3, TOKENS, WIDTH)
    graph = export_graph(model, tokens)
    assert output_shape(graph, "wide") == (computed, 3 * WIDTH)
    assert output_shape(graph, "queries") == (computed, WIDTH)
    assert output_shape(graph, "keys") == (TOKENS, WIDTH)
    torch.testing.assert_close(graph(tokens), model(tokens))


def test_a_relu_before_max_pooling_gets_only_the_maxima() -> None:
    torch.manual_seed(3)
    model, images = nn.Sequential(nn.Conv2d(1, 2, 3), nn.ReLU(), nn.MaxPool2d(2)), torch.randn(3, 1, 10, 10)
    graph = export_graph(model, images)
    (relu,) = graph.graph.find_nodes(op="call_function", target=torch.ops.aten.relu.default)
    assert relu.args[0].meta["val"].shape[1:] == (2, 4, 4)
    assert torch.equal(graph(images), model(images))


def test_layers_that_treat_tokens_alike_compute_on_one_matrix_of_rows() -> None:
    torch.manual_seed(3)
    model = nn.Sequential(nn.Linear(WIDTH, WIDTH), nn.GELU(), nn.LayerNorm(WIDTH), nn.Linear(WIDTH, 3), nn.Tanh())
    graph = export_graph(model, torch.randn(3, TOKENS, WIDTH))
    layout = FlatLayout({name: parameter.shape for name, parameter in model.named_parameters()})
    features, targets = torch.randn(3, TOKENS, WIDTH), torch.rand(3, TOKENS, 3)
    program = trace_step(graph, layout, cross_entropy, BuildOptions("full"), features, targets).program
    reshapes = program.graph.find_nodes(op="call_function", target=torch.ops.aten.reshape.default)
    ranks = [(node.args[0].meta["val"].ndim, node.meta["val"].ndim) for node in reshapes]
    # Only features, targets and outputs are reshaped. Without the optimisation, every layer and gradient would be.
    assert sorted(pair for pair in ranks if 3 in pair) == [(2, 3), (3, 2), (3, 2)]
