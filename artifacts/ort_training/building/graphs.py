"""Export a torch model as the ONNX files that the training API of the package onnxruntime-training opens."""

from __future__ import annotations

import os
import tempfile
import warnings
from collections.abc import Mapping, Set
from pathlib import Path
from typing import Any

import numpy as np
import onnx
import torch
from numpy.typing import NDArray
from onnx import TensorProto, helper, numpy_helper

from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.graph_names import ACTIVATIONS, LABELS, LOGITS, LOSS, PIXELS, exported_name
from fedbus.artifacts.graphs import IR_VERSION, needed_nodes, rename_values, replace_all
from fedbus.artifacts.ort_training.child import TrainingBuild
from fedbus.artifacts.ort_training.process import TrainingProcess
from fedbus.data.wording import some_of

# In this opset, LayerNorm becomes primitive nodes. onnxruntime's gradient builder aborts on the LayerNormalization
# operator of opset 17.
OPSET = 15
# Largest size of all parameters, in bytes. A protobuf message has at most 2 GiB, of which 16 MiB are left for nodes.
_PROTOBUF_LIMIT = 2**31 - 2**24
NamedParameters = Mapping[str, torch.nn.Parameter]
"""The parameters that a model uses, frozen or trained, by their plain names."""


def export_forward(model: torch.nn.Module, named: NamedParameters, example: torch.Tensor, *, source: str) -> Any:
    """Return the forward pass as an ONNX model with a dynamic batch size.

    Its input is called `source` and takes batches like `example`. Its output is LOGITS. Its initializers have the names
    in `named`. Raises ExportError when the model is too large for one protobuf message, the exporter drops a parameter,
    or two parameters get the same name.
    """
    # In eval mode, the exporter merges parameters of equal value, such as all zero biases. They would share a gradient.
    model.train()
    exported = _export(model, example, source, LOGITS, torch.onnx.TrainingMode.TRAINING)
    model.eval()
    _remove_dropout(exported.graph)
    graph = exported.graph
    replace_all(graph.node, needed_nodes(graph.node, (value.name for value in graph.output)))
    used = {name for node in graph.node for name in node.input}
    replace_all(graph.initializer, (tensor for tensor in graph.initializer if tensor.name in used))
    names = {tensor.name: exported_name(tensor.name) for tensor in graph.initializer}
    if len(set(names.values())) != len(names):
        raise ExportError(
            "two parameters of the model have the same name after the names of wrapper modules are removed"
        )
    rename_values(graph, names)
    if missing := named.keys() - set(names.values()):
        raise ExportError(f"the exporter dropped parameters: {some_of(sorted(missing))}")
    return exported


def export_prefix(prefix: torch.nn.Module, example: torch.Tensor) -> Any:
    """Return the frozen backbone as an ONNX model from PIXELS to ACTIVATIONS, with a dynamic batch size.

    Raises ExportError when it is too large for one protobuf message.
    """
    return _export(prefix.eval(), example, PIXELS, ACTIVATIONS, torch.onnx.TrainingMode.EVAL)


def _export(
    module: torch.nn.Module, example: torch.Tensor, source: str, target: str, training: torch.onnx.TrainingMode
) -> Any:
    size = sum(parameter.numel() for parameter in module.parameters()) * 4
    if size > _PROTOBUF_LIMIT:
        raise ExportError(
            f"the model has {size / 1e9:.1f} GB of parameters; an ONNX file without external data holds at most 2 GB"
        )
    with warnings.catch_warnings(), tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / "forward.onnx"
        warnings.simplefilter("ignore", DeprecationWarning)
        warnings.simplefilter("ignore", torch.jit.TracerWarning)  # type: ignore[attr-defined]
        torch.onnx.export(
            module,
            (example,),
            path,
            input_names=[source],
            output_names=[target],
            dynamic_axes={source: {0: "batch"}, target: {0: "batch"}},
            opset_version=OPSET,
            training=training,
            do_constant_folding=training == torch.onnx.TrainingMode.EVAL,
            dynamo=False,
        )
        exported = onnx.load(path)
    exported.ir_version = min(exported.ir_version, IR_VERSION)
    return exported


def _remove_dropout(graph: Any) -> None:
    """Remove the Dropout nodes. Their ratio is zero, because `TrainableModel` turns dropout off."""
    sources = {node.output[0]: node.input[0] for node in graph.node if node.op_type == "Dropout"}
    kept = [node for node in graph.node if node.op_type != "Dropout"]
    for node in kept:
        for position, name in enumerate(node.input):
            while name in sources:
                name = sources[name]
            node.input[position] = name
    replace_all(graph.node, kept)


def write_training_graphs(
    paths: Mapping[str, Path], forward: Any, named: NamedParameters, label_smoothing: float, *, suffix: bool = False
) -> dict[str, NDArray[np.float32]]:
    """Write training model, eval model and checkpoint for a result of `export_forward`.

    `paths` has the target files by role. Set `suffix` if `forward` is only the trained part of a split model; the roles
    then begin with "suffix_".

    Both models compute the logits and the mean cross-entropy. The training model also accumulates the gradients. Label
    smoothing e turns a one-hot target into (1 - e) onehot + e / classes (Szegedy et al. 2016, arXiv 1512.00567).

    Return the initial values of the trainable parameters by name, in the order in which a training session stores them.
    Raises ExportError when onnxruntime cannot derive the gradient.
    """
    trainable = {name for name, parameter in named.items() if parameter.requires_grad}
    frozen = named.keys() - trainable
    tensors = {tensor.name: tensor for tensor in forward.graph.initializer}
    _add_loss(forward.graph, label_smoothing)
    forward = onnx.shape_inference.infer_shapes(forward)
    _move_parameters_to_inputs(forward.graph, trainable | frozen)
    process = TrainingProcess()
    training_model = _training_model(process, forward, trainable)
    part = "suffix_" if suffix else ""
    for role, graph in (("training_model", training_model), ("eval_model", forward)):
        graph.ir_version = min(graph.ir_version, IR_VERSION)
        onnx.save(graph, paths[part + role])
    trainable_tensors = [tensor.SerializeToString() for name, tensor in tensors.items() if name in trainable]
    frozen_tensors = [tensor.SerializeToString() for name, tensor in tensors.items() if name in frozen]
    process.call(
        TrainingBuild.save_checkpoint, trainable_tensors, frozen_tensors, os.fspath(paths[f"{part}checkpoint"])
    )
    # The parameter buffer of a session has the order of the training model's inputs, here and in the browser.
    order = [value.name for value in training_model.graph.input if value.name in trainable]
    return {name: numpy_helper.to_array(tensors[name]).astype(np.float32) for name in order}


def _add_loss(graph: Any, smoothing: float) -> None:
    """Add the labels as an input, and the mean cross-entropy with label smoothing as the first output."""

    def node(operator: str, inputs: list[str], *outputs: str, **attributes: Any) -> None:
        graph.node.append(helper.make_node(operator, inputs, outputs, name=outputs[0], **attributes))

    graph.input.append(helper.make_tensor_value_info(LABELS, TensorProto.INT64, ["batch"]))
    hard = "loss.hard" if smoothing else LOSS
    node("SoftmaxCrossEntropyLoss", [LOGITS, LABELS], hard, "loss.log_prob", reduction="mean")
    if smoothing:
        # loss = (1 - smoothing) * cross-entropy - smoothing * mean of all log-probabilities
        for name, value in (("loss.hard_share", 1.0 - smoothing), ("loss.soft_share", -smoothing)):
            graph.initializer.append(numpy_helper.from_array(np.array(value, np.float32), name))
        node("LogSoftmax", [LOGITS], "loss.log_softmax", axis=-1)
        node("ReduceMean", ["loss.log_softmax"], "loss.mean_log_softmax", keepdims=0)
        node("Mul", [hard, "loss.hard_share"], "loss.hard_part")
        node("Mul", ["loss.mean_log_softmax", "loss.soft_share"], "loss.soft_part")
        node("Add", ["loss.hard_part", "loss.soft_part"], LOSS)
    graph.output.insert(0, helper.make_tensor_value_info(LOSS, TensorProto.FLOAT, []))


def _move_parameters_to_inputs(graph: Any, names: Set[str]) -> None:
    """Turn parameters into graph inputs. The training API feeds them from the checkpoint."""
    moved = [tensor for tensor in graph.initializer if tensor.name in names]
    graph.input.extend(helper.make_tensor_value_info(tensor.name, tensor.data_type, tensor.dims) for tensor in moved)
    replace_all(graph.initializer, (tensor for tensor in graph.initializer if tensor.name not in names))


def _training_model(process: TrainingProcess, forward: Any, trainable: Set[str]) -> Any:
    """Return the forward pass with the gradients of the `trainable` parameters, which onnxruntime derives."""
    try:
        derived = process.call(TrainingBuild.add_gradients, forward.SerializeToString(), set(trainable), LOSS)
    except RuntimeError as error:
        raise ExportError(f"onnxruntime cannot derive the gradient of this model: {error}") from error
    model = onnx.load_model_from_string(derived)
    _accumulate_gradients(model.graph, trainable)
    return model


def _accumulate_gradients(graph: Any, trainable: Set[str]) -> None:
    """Replace the gradient outputs by accumulators, with the names that onnxruntime's training session expects."""
    outputs = {value.name: value for value in graph.output}
    results = [outputs[LOSS], outputs[LOGITS]]
    for name in [value.name for value in graph.input if value.name in trainable]:
        if f"{name}_grad" not in outputs:
            raise ExportError(f"{name} has no gradient")
        gradient = f"{name}_grad"
        buffer = f"{gradient}.accumulation.buffer"
        done = f"{gradient}.accumulation.out"
        graph.input.append(type(outputs[gradient])(name=buffer, type=outputs[gradient].type))
        graph.node.append(
            helper.make_node(
                "InPlaceAccumulatorV2",
                [buffer, gradient, "lazy_reset_grad"],
                [done],
                name=f"accumulate.{name}",
                domain="com.microsoft",
            )
        )
        results.append(helper.make_tensor_value_info(done, TensorProto.BOOL, [1]))
    graph.input.append(helper.make_tensor_value_info("lazy_reset_grad", TensorProto.BOOL, [1]))
    replace_all(graph.output, results)
