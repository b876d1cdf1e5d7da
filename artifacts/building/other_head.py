"""Give built artifacts a new linear head for other classes, without torch and without building the backbone again.

The graphs do the arithmetic of a traced head in the same order, so they train to the same bits.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any

import numpy as np
import onnx
from numpy.typing import NDArray
from onnx.parser import parse_model

from fedbus.artifacts.building.folder import describe_file, path_of
from fedbus.artifacts.building.step.float16 import GRADIENT_SCALE, write_float16
from fedbus.artifacts.class_settings import head_classes
from fedbus.artifacts.graphs import IR_VERSION
from fedbus.artifacts.manifest import TRAINABLE, ArtifactManifest, MemoryEstimate, TrainableTensor
from fedbus.artifacts.model_specs import ImageSpec

HEAD_ROLES = (TRAINABLE, "predict", "step", "half_predict", "half_step")
"""The files that depend on the classes."""
_LINEAR_OPERATORS = {"Constant", "Slice", "Reshape", "Transpose", "Gemm", "MatMul"}
_CLASS_COUNTS = {"num_classes", "num_labels"}
"""Entries with which some configurations repeat the number of classes."""
_DEVIATION = 0.02
"""Standard deviation of new weights, as in transformers."""
_FLOAT_BYTES = 4


def has_replaceable_head(manifest: ArtifactManifest, folder: Path) -> bool:
    """Return whether all that is trained is one linear layer of an image classifier, by plain SGD.

    A manifest does not describe the loss. It must be the cross-entropy.
    """
    optimizer = manifest.optimizer
    if not isinstance(manifest.model, ImageSpec) or manifest.step is None or optimizer.kind != "sgd":
        return False
    if optimizer.weight_decay or optimizer.clip_norm or optimizer.proximal:
        return False
    config = manifest.base.get("config")
    if isinstance(config, dict) and _CLASS_COUNTS & config.keys():
        return False
    weights = (*manifest.step.outputs, *manifest.step.features)
    shapes = [tensor.shape for tensor in manifest.trainable]
    if len(weights) != 2 or shapes not in ([weights], [weights, manifest.step.outputs]):
        return False
    graph = onnx.load(folder / manifest.files["predict"].path, load_external_data=False).graph
    return "weights" not in manifest.files and {node.op_type for node in graph.node} <= _LINEAR_OPERATORS


def write_other_head(
    manifest: ArtifactManifest, source: Path, classes: Sequence[str], folder: Path
) -> ArtifactManifest:
    """Write the `HEAD_ROLES` of a new head into a folder, and return the manifest with this head.

    ``manifest`` is that of the artifacts in ``source``, which `has_replaceable_head`. The two folders may be the same.

    Raises:
        ExportError: there are fewer than two classes, or a name is empty.
        ClassNamesError: a class name is too long.
    """
    assert manifest.step is not None
    classes = head_classes(classes)
    (width,) = manifest.step.features
    old_weights, *old_bias = manifest.trainable
    weights = TrainableTensor(name=old_weights.name, shape=(len(classes), width), offset=0)
    bias = [TrainableTensor(name=tensor.name, shape=(len(classes),), offset=weights.count) for tensor in old_bias]
    initial = np.zeros(sum(tensor.count for tensor in (weights, *bias)), "<f4")
    # Some sources begin their head with zeros, and their learning rate relies on that.
    if np.fromfile(path_of(source, TRAINABLE), "<f4").any():
        initial[weights.span] = random_weights(weights.count, manifest.build.seed)
    write_head(folder, initial, weights.shape, half="half_step" in manifest.files)

    added = len(initial) - manifest.trainable_count
    total = manifest.model.parameters_total + added
    changes = {
        "model": manifest.model.model_copy(update={"classes": classes, "parameters_total": total}),
        "trainable": (weights, *bias),
        "trainable_count": len(initial),
        "files": manifest.files | {role: describe_file(folder, role) for role in HEAD_ROLES if role in manifest.files},
        "step": manifest.step.model_copy(update={"outputs": (len(classes),)}),
        "memory": _memory(manifest.memory, added, len(classes) - len(manifest.model.classes)),
        "base": {**manifest.base, "fresh_head": True},
    }
    return manifest.model_copy(update=changes)


def write_head(folder: Path, initial: NDArray[Any], shape: Sequence[int], *, half: bool) -> None:
    """Write the `HEAD_ROLES`, those for float16 only with ``half``.

    ``initial`` has the weights, whose shape is [classes, width], and then the bias, if there is one.
    """
    classes, width = shape
    path_of(folder, TRAINABLE).write_bytes(initial.astype("<f4").tobytes())
    for role, graph in _graphs(classes, width, has_bias=len(initial) > classes * width).items():
        onnx.save(parse_model(graph), path_of(folder, role))
        if half:
            write_float16(path_of(folder, role), path_of(folder, f"half_{role}"))


def random_weights(count: int, seed: int) -> NDArray[np.float64]:
    """Return the initial weights of a new head."""
    return np.random.default_rng(seed).normal(0, _DEVIATION, count)


def _memory(memory: MemoryEstimate, added_parameters: int, added_classes: int) -> MemoryEstimate:
    """Return the estimate for a head with more parameters and classes, or with fewer."""
    # As in `estimate_memory`, a trained parameter comes with its gradient and two moments.
    return MemoryEstimate(
        parameters=memory.parameters + 4 * _FLOAT_BYTES * added_parameters,
        forward_per_image=memory.forward_per_image,
        step_per_image=memory.step_per_image + _FLOAT_BYTES * added_classes,
    )


def _graphs(classes: int, width: int, *, has_bias: bool) -> dict[str, str]:
    """Return the graphs `predict` and `step` in ONNX's textual syntax. ``graph_names.py`` describes their values."""
    weight_count = classes * width
    count = weight_count + classes if has_bias else weight_count
    header = f'<ir_version: {IR_VERSION}, opset_import: ["" : 20], producer_name: "fedbus">'
    features = f"float[batch, {width}] features"
    outputs = f"float[batch, {classes}] outputs"
    constants = f"""
        int64[1] zero = {{0}}, int64[1] weights_end = {{{weight_count}}}, int64[2] shape = {{{classes}, {width}}}"""
    head = """
        flat_weights = Slice (parameters, zero, weights_end, zero)
        weights = Reshape (flat_weights, shape)"""
    if has_bias:
        constants += f", int64[1] bias_end = {{{count}}}"
        head += """
        bias = Slice (parameters, weights_end, bias_end, zero)"""
    bias = ", bias" if has_bias else ""
    gradient = "Concat <axis = 0> (of_flat_weights, of_bias)" if has_bias else "Identity (of_flat_weights)"
    of_bias = "of_bias = ReduceSum <keepdims = 0> (of_outputs, zero)" if has_bias else ""
    predict = f"""{header}
    predict ({features}, float[{count}] parameters) => ({outputs}) <{constants}> {{
        {head}
        outputs = Gemm <transB = 1> (features, weights{bias})
    }}"""
    # `of_NAME` is the gradient of the loss with respect to NAME, times GRADIENT_SCALE.
    step = f"""{header}
    step ({features}, float[batch, {classes}] targets, float[{count}] parameters, float learning_rate)
        => (float loss, {outputs}, float[{count}] new_parameters)
        <{constants}, int64[1] last = {{-1}},
        float scale = {{{GRADIENT_SCALE}}}, float inverse_scale = {{{1 / GRADIENT_SCALE}}}> {{
        {head}
        columns = Transpose <perm = [1, 0]> (weights)
        outputs = Gemm (features, columns{bias})

        largest = ReduceMax (outputs, last)
        shifted = Sub (outputs, largest)
        powers = Exp (shifted)
        sums = ReduceSum (powers, last)
        log_sums = Log (sums)
        logarithms = Sub (shifted, log_sums)
        terms = Mul (targets, logarithms)
        likelihood = ReduceSum <keepdims = 0> (terms)
        total_loss = Neg (likelihood)
        total = ReduceSum <keepdims = 0> (targets)
        loss = Div (total_loss, total)

        of_total_loss = Div (scale, total)
        shares = Mul (of_total_loss, targets)
        of_log_sums = ReduceSum (shares, last)
        of_sums = Div (of_log_sums, sums)
        predicted = Mul (of_sums, powers)
        of_outputs = Sub (predicted, shares)
        by_class = Transpose <perm = [1, 0]> (of_outputs)
        of_weights = MatMul (by_class, features)
        of_flat_weights = Reshape (of_weights, last)
        {of_bias}
        of_parameters = {gradient}

        gradient = Mul (of_parameters, inverse_scale)
        change = Mul (learning_rate, gradient)
        new_parameters = Sub (parameters, change)
    }}"""
    return {"predict": predict, "step": step}
