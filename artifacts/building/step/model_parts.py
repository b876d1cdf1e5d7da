"""Export a model as the torch graphs that a build needs: the whole, its backbone and the trained part."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import torch
from torch.fx import GraphModule

from fedbus.artifacts.building.export_errors import explain_export_errors
from fedbus.artifacts.building.step.batch_norms import keep_variances_positive, set_momentum, untrained_statistics
from fedbus.artifacts.building.step.loops import LOOP
from fedbus.artifacts.building.step.split import split_frozen_prefix
from fedbus.artifacts.building.step.trace import FlatLayout, export_graph
from fedbus.artifacts.building.trainable_model import TrainableModel
from fedbus.artifacts.graph_names import exported_name


@dataclass(frozen=True)
class SplitModel:
    """A model as graphs: the whole model, its frozen backbone if it has one, and the trained part.

    Attributes:
        layout: names and shapes of the trained parameters, in the order in which one flat buffer stores them.
        statistics: the running means and variances of batch norms in the trained part that have never seen an example,
            by their names in the manifest. Training has to learn them, so they are the last tensors of the layout.
        example: a batch of two inputs.
        features: the trained part's inputs for this batch.
        outputs: the model's outputs for this batch.
    """

    model: TrainableModel
    whole: GraphModule
    prefix: GraphModule | None
    trained: GraphModule
    layout: FlatLayout
    statistics: Mapping[str, torch.Tensor]
    example: torch.Tensor
    features: torch.Tensor
    outputs: torch.Tensor

    @property
    def has_loops(self) -> bool:
        """Whether the model has a recurrent layer that is exported as a loop."""
        return bool(self.whole.graph.find_nodes(op="call_function", target=LOOP))


@explain_export_errors()
def split_model(model: TrainableModel, order: Sequence[str], example: torch.Tensor) -> SplitModel:
    """Export a model in eval mode as graphs, and split off its frozen backbone.

    `order` lists the trained parameters, with the names from `model.plain_parameters`, in the order of the flat
    parameter buffer. Raises ExportError when the model cannot be exported.
    """
    set_momentum(model)
    whole = export_graph(model, example)
    parameters = dict(model.named_parameters())
    # In the graph, names still have the parts that wrapper modules add.
    graph_names = {exported_name(name): name for name in parameters}
    trained_names = [graph_names[name] for name in order]
    shapes = {name: parameters[name].shape for name in trained_names}
    # If no frozen backbone can be split off, the whole model is the trained part.
    prefix, trained = split_frozen_prefix(whole, shapes.keys()) or (None, whole)
    with torch.no_grad():
        features = prefix(example) if prefix else example
        # The trained part may change its input in place.
        outputs = trained(features.clone()) if prefix else model(example)
    statistics = untrained_statistics(trained)
    if statistics:
        keep_variances_positive(trained, statistics)
        shapes |= {name: value.shape for name, value in statistics.items()}
    layout = FlatLayout(shapes, tuple(statistics))
    exported_statistics = {exported_name(name): value for name, value in statistics.items()}
    return SplitModel(model, whole, prefix, trained, layout, exported_statistics, example, features, outputs)


def describe_norms(parts: SplitModel) -> dict[str, Any]:
    """Describe the batch norms that have never seen an example, for `ArtifactManifest.base`.

    If the trained part has such layers, `train_on` makes runs train on all of a user's examples by default, because the
    statistics need batches of different examples. `untrained_norms` is the number of such layers in the frozen
    backbone, where their statistics never change.
    """
    entries: dict[str, Any] = {}
    if parts.statistics:
        entries["train_on"] = "all"
    frozen_statistics = untrained_statistics(parts.prefix) if parts.prefix else {}
    if frozen_statistics:
        # Each layer has a mean and a variance.
        entries["untrained_norms"] = len(frozen_statistics) // 2
    return entries
