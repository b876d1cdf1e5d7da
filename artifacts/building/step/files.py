"""Write the ONNX files of a training step, and estimate the memory that it needs.

The files have only standard operators, and share one file with the frozen weights.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Mapping, Sequence
from contextlib import suppress
from copy import copy
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import onnx_ir as ir
import torch
from onnx_ir.passes.common import (
    ClearMetadataAndDocStringPass,
    CommonSubexpressionEliminationPass,
    IdentityEliminationPass,
    RemoveUnusedNodesPass,
)
from onnxscript.optimizer import fold_constants
from onnxscript.rewriter import RewritePass
from onnxscript.rewriter.rules.common import (
    materialize_reshape_shape_rule,
    no_op_expand_rule,
    no_op_transpose_rule,
    reshape_reshape_rule,
    transpose_transpose_rule,
)
from safetensors.torch import save_file
from torch.export import ExportedProgram
from torch.fx import GraphModule

from fedbus.artifacts.building.diagnosis import explain_export_errors
from fedbus.artifacts.building.folder import path_of
from fedbus.artifacts.building.outputs import Loss
from fedbus.artifacts.building.step.batch_norms import keep_variances_positive, set_momentum, untrained_statistics
from fedbus.artifacts.building.step.loops import LOOP, write_scan
from fedbus.artifacts.building.step.quantize import write_quantized
from fedbus.artifacts.building.step.rewriting import mutates
from fedbus.artifacts.building.step.split import split_frozen_prefix
from fedbus.artifacts.building.step.trace import (
    FlatLayout,
    Traced,
    export_graph,
    frozen_tensors,
    trace_prediction,
    trace_prefix,
    trace_step,
)
from fedbus.artifacts.building.trainable_model import TrainableModel
from fedbus.artifacts.errors import ExportError, TrainModeError
from fedbus.artifacts.graph_names import exported_name
from fedbus.artifacts.graphs import IR_VERSION
from fedbus.artifacts.manifest import MemoryEstimate, StepSpec
from fedbus.artifacts.options import STATE_ROWS, BuildOptions

_FLOAT_BYTES = 4
_FREE_OPERATORS = (
    "view", "reshape", "expand", "unsqueeze", "flatten", "contiguous", "dropout", "permute", "transpose", "add",
)  # fmt: skip
"""Operators that the memory estimate ignores: their results are views, or no gradient needs them."""
OPSET = 20
# The model's frozen tensors are stored in the ONNX file up to this size, and larger ones in the weights file.
_INLINE_BYTES = 1024
# Remove the chains of views that tracing leaves. Each view computes its shape from the batch size.
_VIEW_RULES = (no_op_expand_rule, no_op_transpose_rule, reshape_reshape_rule, transpose_transpose_rule)
_CLEANING_PASSES = (
    RemoveUnusedNodesPass(),
    CommonSubexpressionEliminationPass(),
    RewritePass([materialize_reshape_shape_rule]),
    RewritePass(_VIEW_RULES),
    IdentityEliminationPass(),
    CommonSubexpressionEliminationPass(),
    RemoveUnusedNodesPass(),
    ClearMetadataAndDocStringPass(),
)

# At lower levels, these packages log every optional package that is not installed and every node that they remove.
for _logger in ("torch.onnx", "onnx_ir", "onnxscript"):
    logging.getLogger(_logger).setLevel(logging.ERROR)


@dataclass(frozen=True)
class SplitModel:
    """A model as graphs: the whole model, its frozen backbone if it has one, and the trained part.

    Attributes:
        layout: names and shapes of the trained parameters, in the order in which one flat buffer stores them.
        statistics: the last tensors of the layout with their names in the manifest, if they are running statistics of
            batch norms; see `batch_norms.py`.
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
    wrapped = {exported_name(name): (name, value) for name, value in model.named_parameters()}
    shapes = {wrapped[name][0]: wrapped[name][1].shape for name in order}
    prefix, trained = split_frozen_prefix(whole, shapes.keys()) or (None, whole)
    with torch.no_grad():
        features = prefix(example) if prefix else example
        outputs = model(example)
    statistics = untrained_statistics(trained)
    if statistics:
        keep_variances_positive(trained, statistics)
        shapes |= {name: value.shape for name, value in statistics.items()}
    layout = FlatLayout(shapes, tuple(statistics))
    plain = {exported_name(name): value for name, value in statistics.items()}
    return SplitModel(model, whole, prefix, trained, layout, plain, example, features, outputs)


def describe_norms(parts: SplitModel) -> dict[str, Any]:
    """Return the entries of the manifest's `base` for batch norms that have never seen an example.

    Their statistics need batches of different examples, so runs train on all examples by default. `untrained_norms` is
    the number of such layers in the frozen backbone. Their statistics do not change.
    """
    frozen = len(untrained_statistics(parts.prefix)) // 2 if parts.prefix else 0
    return {**({"train_on": "all"} if parts.statistics else {}), **({"untrained_norms": frozen} if frozen else {})}


@explain_export_errors()
def write_step(folder: Path, parts: SplitModel, loss: Loss, options: BuildOptions) -> StepSpec:
    """Write the graphs of backbone, prediction and training step, and the frozen weights. Return their description.

    If the backbone is stored as float16 or int8, its float32 version is written too.

    Raises:
        ExportError: an operator of the model, its gradient or its loss cannot be exported.
        TrainModeError: the backbone is to be stored in such a format, but the model has none.
    """
    reduced = options.reduced
    if reduced and parts.prefix is None:
        raise TrainModeError(
            f"the model has no frozen layers to store as {reduced}, because even its first weights are trained",
            hint="leave out --backbone-dtype, or train fewer layers, such as head or last-1",
        )
    unused = _unused_weights(parts)
    # A reduced backbone contains its own weights. Clients should not have to download the float32 ones as well.
    _write_weights(
        folder,
        "weights",
        _frozen_weights(parts, parts.trained) if reduced else _frozen_weights(parts, parts.whole) | unused,
    )
    if parts.prefix is not None:
        role, weights = ("exact_prefix", "exact_weights") if reduced else ("prefix", "weights")
        if reduced:
            _write_weights(folder, weights, _frozen_weights(parts, parts.prefix) | unused)
        _write_onnx(folder, role, trace_prefix(parts.prefix, parts.example), weights)
        if reduced:
            write_quantized(path_of(folder, role), path_of(folder, "prefix"), reduced)
    features, targets = parts.features, torch.ones_like(parts.outputs)
    _write_onnx(folder, "predict", trace_prediction(parts.trained, parts.layout, features))
    _write_onnx(folder, "step", trace_step(parts.trained, parts.layout, loss, options, features, targets))
    return StepSpec(
        features=tuple(features.shape[1:]),
        outputs=tuple(parts.outputs.shape[1:]),
        state=STATE_ROWS[options.optimizer],
        anchored=options.proximal > 0,
    )


def _frozen_weights(parts: SplitModel, graph: GraphModule) -> dict[str, torch.Tensor]:
    return {exported_name(name): value for name, value in frozen_tensors(graph, parts.layout).items()}


def _unused_weights(parts: SplitModel) -> dict[str, torch.Tensor]:
    """Return weights that no prediction uses, such as a mask token. An export of the full model needs them."""
    used = _frozen_weights(parts, parts.whole).keys() | {exported_name(name) for name in parts.layout.shapes}
    unused = {
        name for name in parts.model.state_dict() if ".original_module." not in name and exported_name(name) not in used
    }
    tensors = (*parts.model.named_parameters(), *parts.model.named_buffers())
    return {exported_name(name): value.detach() for name, value in tensors if name in unused}


def estimate_memory(parts: SplitModel) -> MemoryEstimate:
    """Estimate the memory that an engine needs to predict and to train, in bytes.

    A forward pass needs the inputs and the result of its largest operator. A training step also keeps the results of
    the operators in the trained part. Operators in `_FREE_OPERATORS` do not count.
    """
    peak = max(result + sum(inputs) for result, inputs in _sizes(parts.whole))
    parameters = sum(parameter.numel() for parameter in parts.model.parameters())
    kept = sum(result for result, _ in _sizes(parts.trained))
    if parts.statistics:
        # Batch norms that use the statistics of the batch also keep their centred inputs.
        norms = parts.trained.graph.find_nodes(op="call_function", target=torch.ops.aten.batch_norm.default)
        kept += sum(_values_per_example(node.meta.get("val")) for node in norms)
    return MemoryEstimate(
        parameters=_FLOAT_BYTES * (parameters + 3 * parts.layout.count),
        forward_per_image=_FLOAT_BYTES * peak,
        step_per_image=_FLOAT_BYTES * (peak + kept),
    )


def _sizes(graph: GraphModule) -> list[tuple[int, list[int]]]:
    """Return the number of values per example in the result and in the inputs of each operator."""
    sizes = {node: _values_per_example(node.meta.get("val")) for node in graph.graph.nodes}
    for node in graph.graph.find_nodes(op="call_function", target=LOOP):
        # onnxruntime holds the results of a loop twice while it puts the batch on their first axis.
        sizes[node] = 2 * sum(map(_values_per_example, node.meta["val"]))
    ignored = tuple(f"aten.{name}." for name in _FREE_OPERATORS)
    operators = [node for node in graph.graph.nodes if sizes[node] and not str(node.target).startswith(ignored)]
    return [(sizes[node], [sizes[value] for value in node.all_input_nodes]) for node in operators]


def _values_per_example(result: object) -> int:
    """Return the number of values per example, or 0 for anything but a tensor with a batch axis."""
    if not isinstance(result, torch.Tensor) or not result.ndim or isinstance(result.shape[0], int):
        return 0
    return result.shape[1:].numel()


def _write_weights(folder: Path, role: str, tensors: Mapping[str, torch.Tensor]) -> None:
    """Write the models' shared constants, if there are any, as a safetensors file with their names in the model."""
    if tensors:
        save_file({name: value.contiguous().clone() for name, value in tensors.items()}, path_of(folder, role))
        # safetensors creates files that only their owner can read.
        path_of(folder, role).chmod(0o644)


def _write_onnx(folder: Path, role: str, traced: Traced, weights: str = "weights") -> None:
    """Write a program as an ONNX model. Its larger constants refer to the file with the role `weights`.

    Raises ExportError when the model needs operators that are not standard ONNX. torch raises its own errors when it
    cannot convert the program.
    """
    model = _convert_program(traced)
    # Do not fold transposed weights, because the result would be stored a second time. onnxruntime transposes them when
    # it opens a session.
    fold_constants(model, should_fold=lambda node: False if node.op_type == "Transpose" else None)
    ir.passes.Sequential(*_CLEANING_PASSES)(model)
    if foreign := sorted({f"{node.domain}::{node.op_type}" for node in model.graph if node.domain}):
        raise ExportError(f"the model needs operators that are not standard ONNX: {', '.join(foreign)}")
    _refer_to_weights(model.graph.initializers, traced.constants, path_of(folder, weights))
    model.ir_version = IR_VERSION
    model.producer_name, model.producer_version = "fedbus", None
    ir.save(model, path_of(folder, role))


def _refer_to_weights(initializers: Any, names: Mapping[str, str], weights: Path) -> None:
    """Rename constants as in the torch model, and replace the larger ones by references to the weights file."""
    spans = _tensor_spans(weights) if names else {}
    for name, value in list(initializers.items()):
        if name not in names:
            continue
        model_name, constant = exported_name(names[name]), value.const_value
        del initializers[name]
        value.name = model_name
        if constant.nbytes > _INLINE_BYTES:
            shape = ir.Shape(constant.shape.numpy())
            value.const_value = ir.ExternalTensor(
                weights.name, *spans[model_name], constant.dtype, shape=shape, name=model_name, base_dir=weights.parent
            )
        initializers[model_name] = value


def _convert_program(traced: Traced) -> ir.Model:
    """Convert a program to ONNX operators.

    A traced step is decomposed already, and decomposing it again would take half of the build's time. So the program is
    decomposed only if an operator has no ONNX equivalent, or changes a tensor in place.
    """
    if not any(mutates(node) for node in traced.program.graph.nodes):
        decomposed: Any = copy(traced.program)
        decomposed.run_decompositions = lambda *_: decomposed
        with suppress(torch.onnx.errors.OnnxExporterError):
            return _to_onnx(decomposed, traced)
    return _to_onnx(traced.program, traced)


def _to_onnx(program: ExportedProgram, traced: Traced) -> ir.Model:
    exported: Any = torch.onnx.export(
        program, dynamo=True, opset_version=OPSET, optimize=False, verbose=False,
        input_names=traced.inputs, output_names=traced.outputs, custom_translation_table={LOOP: write_scan},
    )  # fmt: skip
    model: ir.Model = exported.model
    return model


def _tensor_spans(weights: Path) -> dict[str, tuple[int, int]]:
    """Return the offset and length in bytes of each tensor in a safetensors file, by name."""
    with weights.open("rb") as stream:
        size = int.from_bytes(stream.read(8), "little")
        header = json.loads(stream.read(size))
    spans = {name: tensor["data_offsets"] for name, tensor in header.items() if name != "__metadata__"}
    return {name: (8 + size + start, end - start) for name, (start, end) in spans.items()}
