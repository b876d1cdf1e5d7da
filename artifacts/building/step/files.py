"""Write a model's traced graphs as the ONNX files with which clients train without a training API (the engine `step`).

These are `prefix` for the frozen backbone, `predict` for the trained part, and `step` for one training step. The files
have only standard operators. They share the frozen weights by referring to ranges of bytes in one safetensors file.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from contextlib import suppress
from copy import copy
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

from fedbus.artifacts.building.export_errors import explain_export_errors
from fedbus.artifacts.building.folder import path_of
from fedbus.artifacts.building.losses import Loss
from fedbus.artifacts.building.step.encoders import read_encoder
from fedbus.artifacts.building.step.loops import LOOP, write_scan
from fedbus.artifacts.building.step.model_parts import SplitModel
from fedbus.artifacts.building.step.trace import Traced, frozen_tensors, trace_prediction, trace_prefix, trace_step
from fedbus.artifacts.building.torch_internals import mutates
from fedbus.artifacts.encoders.encoder import Encoder
from fedbus.artifacts.encoders.graph import int8_prefix
from fedbus.artifacts.errors import ExportError, TrainModeError
from fedbus.artifacts.graph_names import exported_name
from fedbus.artifacts.graphs import IR_VERSION
from fedbus.artifacts.manifest import StepSpec
from fedbus.artifacts.options import STATE_ROWS, BuildOptions
from fedbus.artifacts.quantize import write_quantized
from fedbus.artifacts.tensor_files import stored_tensors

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


@explain_export_errors()
def write_step(
    folder: Path, parts: SplitModel, loss: Loss, options: BuildOptions, encoder: Encoder | None = None
) -> StepSpec:
    """Write the graphs of backbone, prediction and training step, and the frozen weights. Return their description.

    If `options.reduced` asks to store the backbone as float16 or int8, its float32 version is written too, as
    `exact_prefix` and `exact_weights`. The build's checks and exports of the trained model use that version.
    `encoder` has the layers of an int8 backbone if it is a Vision Transformer.

    Raises:
        ExportError: an operator of the model, its gradient or its loss cannot be exported.
        TrainModeError: the backbone is to be stored in such a format, but the model has none.
    """
    reduced = options.reduced
    if reduced and parts.prefix is None:
        raise TrainModeError(
            f"the model has no frozen backbone to store as {reduced}, because even its first weights are trained",
            hint="leave out --backbone-dtype, or train fewer layers, such as head or last-1",
        )
    unused = _unused_weights(parts)
    if reduced and parts.prefix is not None:
        # A reduced backbone contains its own weights. Clients should not have to download the float32 ones as well.
        _write_weights(folder, "weights", _frozen_weights(parts, parts.trained))
        _write_weights(folder, "exact_weights", _frozen_weights(parts, parts.prefix) | unused)
        _write_onnx(folder, "exact_prefix", trace_prefix(parts.prefix, parts.example), weights="exact_weights")
        # A plain ViT keeps its traced graph, in which `engines/thinned.py` finds the patches.
        if encoder is None or encoder.pooling == "class":
            write_quantized(path_of(folder, "exact_prefix"), path_of(folder, "prefix"), reduced)
        else:
            path_of(folder, "prefix").write_bytes(int8_prefix(encoder, parts.example.shape[1:]))
    else:
        _write_weights(folder, "weights", _frozen_weights(parts, parts.whole) | unused)
        if parts.prefix is not None:
            _write_onnx(folder, "prefix", trace_prefix(parts.prefix, parts.example))
    features = parts.features
    targets = torch.ones_like(parts.outputs)
    _write_onnx(folder, "predict", trace_prediction(parts.trained, parts.layout, features))
    _write_onnx(folder, "step", trace_step(parts.trained, parts.layout, loss, options, features, targets))
    return StepSpec(
        features=tuple(features.shape[1:]),
        outputs=tuple(parts.outputs.shape[1:]),
        state=STATE_ROWS[options.optimizer],
        anchored=options.proximal > 0,
    )


def frozen_encoder(parts: SplitModel, config: Mapping[str, Any]) -> Encoder | None:
    """Return the layers of the backbone if it is a Vision Transformer with this configuration of transformers."""
    if parts.prefix is None:
        return None
    return read_encoder(_frozen_weights(parts, parts.prefix), config, parts.example, parts.features)


def _frozen_weights(parts: SplitModel, graph: GraphModule) -> dict[str, torch.Tensor]:
    """Return the frozen tensors that a graph uses, by their plain names."""
    return {exported_name(name): value for name, value in frozen_tensors(graph, parts.layout).items()}


def _unused_weights(parts: SplitModel) -> dict[str, torch.Tensor]:
    """Return weights that no prediction uses, such as a mask token. An export of the full model needs them."""
    used = _frozen_weights(parts, parts.whole).keys() | {exported_name(name) for name in parts.layout.shapes}
    # With LoRA, peft keeps the original of the head beside the copy that is trained.
    saved = [name for name in parts.model.state_dict() if ".original_module." not in name]
    unused = {name for name in saved if exported_name(name) not in used}
    tensors = (*parts.model.named_parameters(), *parts.model.named_buffers())
    return {exported_name(name): value.detach() for name, value in tensors if name in unused}


def _write_weights(folder: Path, role: str, tensors: Mapping[str, torch.Tensor]) -> None:
    """Write the models' shared constants, if there are any, as a safetensors file with their names in the model."""
    if tensors:
        save_file(_unshared(tensors), path_of(folder, role))
        # safetensors creates files that only their owner can read.
        path_of(folder, role).chmod(0o644)


def _unshared(tensors: Mapping[str, torch.Tensor]) -> dict[str, torch.Tensor]:
    """Return contiguous tensors. Copy those that share their memory with an earlier one, which safetensors refuses."""
    unshared = {}
    addresses = set()
    for name, value in tensors.items():
        address = value.untyped_storage().data_ptr()
        if address in addresses:
            value = value.clone()
        addresses.add(address)
        unshared[name] = value.contiguous()
    return unshared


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
    foreign = sorted({f"{node.domain}::{node.op_type}" for node in model.graph if node.domain})
    if foreign:
        raise ExportError(f"the model needs operators that are not standard ONNX: {', '.join(foreign)}")
    _refer_to_weights(model.graph.initializers, traced.constants, path_of(folder, weights))
    model.ir_version = IR_VERSION
    model.producer_name = "fedbus"
    model.producer_version = None
    ir.save(model, path_of(folder, role))


def _refer_to_weights(initializers: Any, names: Mapping[str, str], weights: Path) -> None:
    """Rename constants as in the torch model, and replace the larger ones by references to the weights file.

    `names` maps the name of a constant in the traced graph to its name in the model. Other constants stay unchanged.
    """
    stored = stored_tensors(weights) if names else {}
    for name, value in list(initializers.items()):
        if name not in names:
            continue
        model_name = exported_name(names[name])
        constant = value.const_value
        del initializers[name]
        value.name = model_name
        if constant.nbytes > _INLINE_BYTES:
            shape = ir.Shape(constant.shape.numpy())
            *_, offset, length = stored[model_name]
            value.const_value = ir.ExternalTensor(
                weights.name, offset, length, constant.dtype, shape=shape, name=model_name, base_dir=weights.parent
            )
        initializers[model_name] = value


def _convert_program(traced: Traced) -> ir.Model:
    """Convert a program to ONNX operators.

    A traced step is decomposed already, and decomposing it again would take half of the build's time. So the program is
    decomposed only if an operator has no ONNX equivalent, or changes a tensor in place.
    """
    if not any(mutates(node) for node in traced.program.graph.nodes):
        # torch's exporter always calls `run_decompositions`, so it gets a copy in which that method does nothing.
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
