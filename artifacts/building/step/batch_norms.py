"""Train batch norms that have never seen an example with the statistics of each batch.

The running statistics of a pretrained model describe its training data, and fedbus keeps them. In a model with random
weights, all means are 0 and all variances 1, so that a batch norm would normalise nothing. The training step of such a
model therefore does what torch does in training mode: it normalises with the statistics of the batch, and moves the
running statistics towards them. The running statistics are part of the trained parameters, so the server averages them
like weights.
"""

from __future__ import annotations

from collections.abc import Collection
from math import prod
from operator import attrgetter, getitem
from typing import Any

import torch
from torch import Tensor
from torch.fx import Graph, GraphModule, Node
from torch.fx.node import map_arg

from fedbus.artifacts.building.torch_internals import AnyBatchNorm

aten = torch.ops.aten
_MEAN = 3
_VARIANCE = 4
"""Positions in the arguments of ``aten.batch_norm``."""
_MOMENTUM = 0.1
"""Momentum of layers with ``momentum=None``. In torch, these average all batches since the training began, but a client
does not know their number."""


def set_momentum(model: torch.nn.Module) -> None:
    """Give the batch norms with ``momentum=None`` that have never seen an example a momentum."""
    for module in model.modules():
        if not isinstance(module, AnyBatchNorm) or module.momentum is not None:
            continue
        mean = module.running_mean
        variance = module.running_var
        if mean is not None and variance is not None and _is_untrained(mean, variance):
            module.momentum = _MOMENTUM


def untrained_statistics(graph: GraphModule) -> dict[str, Tensor]:
    """Return the running means and variances of the graph's batch norms that have never seen an example, by name."""
    statistics: dict[str, Tensor] = {}
    for names in filter(None, map(_statistics_of, graph.graph.nodes)):
        mean, variance = (attrgetter(name)(graph).detach() for name in names)
        if _is_untrained(mean, variance):
            statistics.update(zip(names, (mean, variance), strict=True))
    return statistics


def keep_variances_positive(graph: GraphModule, statistics: Collection[str]) -> None:
    """Make the graph treat negative variances as 0. The server's optimizer or its noise could make a variance negative.

    This changes the batch norms whose buffers are named in `statistics`, as `untrained_statistics` returns them.
    """
    for node in list(graph.graph.nodes):
        if not (names := _statistics_of(node)):
            continue
        _, variance_name = names
        if variance_name in statistics:
            variance = node.args[_VARIANCE]
            with graph.graph.inserting_before(node):
                positive = graph.graph.call_function(aten.relu.default, (variance,))
            positive.meta = dict(variance.meta)
            node.update_arg(_VARIANCE, positive)
    graph.recompile()


def with_batch_statistics(graph: GraphModule, statistics: Collection[str]) -> GraphModule:
    """Return the graph in training mode. Its results are (outputs, new running statistics in the order given).

    Only the batch norms with these running statistics change. If several layers share one, each continues with the
    statistics that the one before has updated.
    """
    new = Graph()
    copies: dict[Node, Any] = {}
    running: dict[str, Node] = {}
    for node in graph.graph.nodes:
        names = _statistics_of(node)
        if node.op == "output":
            (outputs,) = node.args
            outputs = outputs[0] if isinstance(outputs, tuple | list) else outputs
            new.output((copies[outputs], *(running[name] for name in statistics)))
        elif names and names[0] in statistics:
            values, weight, bias, mean, variance, _training, momentum, epsilon, _cudnn = map_arg(
                node.args, copies.__getitem__
            )
            mean_name, variance_name = names
            mean = running.get(mean_name, mean)
            variance = running.get(variance_name, variance)
            results = new.call_function(normalise_batch, (values, weight, bias, mean, variance, momentum, epsilon))
            normalised, *updated = (new.call_function(getitem, (results, position)) for position in range(3))
            copies[node] = normalised
            running.update(zip(names, updated, strict=True))
        else:
            copies[node] = new.node_copy(node, copies.__getitem__)
    return GraphModule(graph, new)


def normalise_batch(
    values: Tensor,
    weight: Tensor | None,
    bias: Tensor | None,
    mean: Tensor,
    variance: Tensor,
    momentum: float,
    epsilon: float,
) -> tuple[Tensor, Tensor, Tensor]:
    """Normalise each channel of values [n, channels, ...]. Return the result, and the new running mean and variance.

    A single value has no variance, and torch refuses it in training. Here, it is normalised with the running
    statistics, so that the last batch of a user can have one example.
    """
    axes = [0, *range(2, values.ndim)]
    broadcast = [1, -1, *[1] * (values.ndim - 2)]
    positions = prod(values.shape[2:])
    # The batch size is not known while the graph is traced. So it is counted, and tested, with tensor operations.
    count = values.new_ones(values.shape[0]).sum() * positions
    batch_mean = values.mean(axes)
    if positions == 1:
        # Only without spatial axes can a channel have a single value. `has_variance` is then 0, and selects the running
        # statistics. Otherwise it is 1, and selects those of the batch.
        has_variance = (count > 1).to(values.dtype)
        batch_mean = mean + has_variance * (batch_mean - mean)
    centred = values - batch_mean.reshape(broadcast)
    batch_variance = (centred * centred).mean(axes)
    if positions == 1:
        batch_variance = variance + has_variance * (batch_variance - variance)
    scale = (batch_variance + epsilon).rsqrt()
    outputs = centred * (scale if weight is None else scale * weight).reshape(broadcast)
    if bias is not None:
        outputs = outputs + bias.reshape(broadcast)
    # As in torch, the running variance gets Bessel's correction, while the normalisation above uses the plain variance.
    unbiased = batch_variance.detach() * (count / (count - 1).clamp(min=1))
    return (
        outputs,
        mean + momentum * (batch_mean.detach() - mean),
        variance + momentum * (unbiased - variance),
    )


def _statistics_of(node: Node) -> list[str]:
    """Return [name of the running mean, name of the running variance] for a batch norm that has them, or else []."""
    if node.target is not aten.batch_norm.default:
        return []
    names = []
    for position in (_MEAN, _VARIANCE):
        source: Any = node.args[position]
        if isinstance(source, Node):
            # `keep_variances_positive` may have put a ReLU between the buffer and the batch norm.
            buffer: Any = source if source.op == "get_attr" else source.args[0]
            names.append(str(buffer.target))
    return names


def _is_untrained(mean: Tensor, variance: Tensor) -> bool:
    return not mean.any() and bool((variance == 1).all())
