"""Write traced programs as ONNX models of standard operators. Several models can share a file of weights.

``fedbus.artifacts.step.trace`` creates the programs.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Mapping, Sequence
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

from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.step.loops import LOOP, write_scan
from fedbus.artifacts.step.rewriting import mutates
from fedbus.artifacts.step.trace import Traced

# At lower levels, these packages log every optional package that is not installed and every node that they remove.
for _logger in ("torch.onnx", "onnx_ir", "onnxscript"):
    logging.getLogger(_logger).setLevel(logging.ERROR)
OPSET = 20
# Every onnxruntime since 1.19 reads this ONNX IR version.
IR_VERSION = 10
# The model's frozen tensors are stored in the ONNX file up to this size, and larger ones in the weights file.
_INLINE_BYTES = 1024
# Remove the chains of views that tracing leaves. Each view computes its shape from the batch size.
_VIEWS = (no_op_expand_rule, no_op_transpose_rule, reshape_reshape_rule, transpose_transpose_rule)
_CLEANING = (
    RemoveUnusedNodesPass(),
    CommonSubexpressionEliminationPass(),
    RewritePass([materialize_reshape_shape_rule]),
    RewritePass(_VIEWS),
    IdentityEliminationPass(),
    CommonSubexpressionEliminationPass(),
    RemoveUnusedNodesPass(),
    ClearMetadataAndDocStringPass(),
)


def write_weights(path: Path, tensors: Mapping[str, torch.Tensor]) -> None:
    """Write the models' shared constants as a safetensors file, with their names in the torch model."""
    save_file({name: value.contiguous().clone() for name, value in tensors.items()}, path)
    # safetensors creates files that only their owner can read.
    path.chmod(0o644)


def write_onnx(path: Path, traced: Traced, inputs: Sequence[str], outputs: Sequence[str], weights: Path) -> None:
    """Write a program as an ONNX model. Its larger constants refer to the file `weights` in the same folder.

    Raises ExportError when the model needs operators that are not standard ONNX. torch raises its own errors when it
    cannot convert the program.
    """
    model = _exported(traced, inputs, outputs)
    # Do not fold transposed weights, because the result would be stored a second time. onnxruntime transposes them when
    # it opens a session.
    fold_constants(model, should_fold=lambda node: False if node.op_type == "Transpose" else None)
    ir.passes.Sequential(*_CLEANING)(model)
    if foreign := sorted({f"{node.domain}::{node.op_type}" for node in model.graph if node.domain}):
        raise ExportError(f"the model needs operators that are not standard ONNX: {', '.join(foreign)}")
    _refer_to_weights(model.graph.initializers, traced.constants, weights)
    model.ir_version = IR_VERSION
    model.producer_name, model.producer_version = "fedbus", None
    ir.save(model, path)


def _refer_to_weights(initializers: Any, names: Mapping[str, str], weights: Path) -> None:
    """Rename constants as in the torch model, and replace the larger ones by references to the weights file."""
    spans = _tensor_spans(weights) if names else {}
    for name, value in list(initializers.items()):
        model_name, constant = names.get(name), value.const_value
        if model_name is None:
            continue
        del initializers[name]
        value.name = model_name
        if constant.nbytes > _INLINE_BYTES:
            shape = ir.Shape(constant.shape.numpy())
            value.const_value = ir.ExternalTensor(
                weights.name, *spans[model_name], constant.dtype, shape=shape, name=model_name, base_dir=weights.parent
            )
        initializers[model_name] = value


def _exported(traced: Traced, inputs: Sequence[str], outputs: Sequence[str]) -> ir.Model:
    """Convert a program to ONNX operators.

    A traced step is decomposed already, and decomposing it again would take half of the build's time. So the program is
    decomposed only if an operator has no ONNX equivalent, or changes a tensor in place.
    """
    if not any(mutates(node) for node in traced.program.graph.nodes):
        decomposed: Any = copy(traced.program)
        decomposed.run_decompositions = lambda *_: decomposed
        with suppress(torch.onnx.errors.OnnxExporterError):
            return _to_onnx(decomposed, inputs, outputs)
    return _to_onnx(traced.program, inputs, outputs)


def _to_onnx(program: ExportedProgram, inputs: Sequence[str], outputs: Sequence[str]) -> ir.Model:
    exported: Any = torch.onnx.export(
        program, dynamo=True, opset_version=OPSET, optimize=False, verbose=False,
        input_names=inputs, output_names=outputs, custom_translation_table={LOOP: write_scan},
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
