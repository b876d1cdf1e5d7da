"""Rewrite a graph of onnxruntime's training build so that any onnxruntime package computes its gradients.

In the ``training_model.onnx`` of a Vision Transformer, only a few operators need that build. This module replaces them
by standard operators, most of them as ONNX functions inside the model.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from onnx import helper, parser

from fedbus.artifacts.errors import EngineError
from fedbus.artifacts.graphs import attributes_of, replace_all

_TRAINING_DOMAIN = "com.microsoft"
_DOMAIN = "fedbus.gradients"
# The first ONNX IR version with functions.
_FUNCTIONS_IR_VERSION = 8
# Name endings of inputs that only the gradient accumulators of a training session need.
_ACCUMULATOR_INPUTS = ("lazy_reset_grad", ".accumulation.buffer")
_HEADER = f'<domain: "{_DOMAIN}", opset_import: ["": 15]>'
_LAST_AXIS = "last = Constant <value = int64[1] {-1}> ()"
"""Defines `last` as [-1]. That names the last axis, or within a shape for Reshape, the length that is inferred."""
# Functions that replace the training operators of the same names. Most compute the gradients of an operator's inputs
# from the gradient `dy` of its result. Softmax and layer norm must run along the last axis (`_standard_nodes`).
# They are written in ONNX's text format, with `x` for the operator's input and `y` for its result.
_FUNCTIONS = (
    # Gelu is x * cdf(x) with the normal distribution's cdf, so its derivative is cdf(x) + x * density(x).
    """GeluGrad (dy, x) => (dx) {
        one = Constant <value = float {1.0}> ()
        half = Constant <value = float {0.5}> ()
        root_of_half = Constant <value = float {0.7071067811865476}> ()
        peak = Constant <value = float {0.3989422804014327}> ()
        scaled = Mul (x, root_of_half)
        erf = Erf (scaled)
        erf_and_one = Add (erf, one)
        cdf = Mul (half, erf_and_one)
        square = Mul (scaled, scaled)
        exponent = Neg (square)
        bell = Exp (exponent)
        density = Mul (bell, peak)
        weighted = Mul (x, density)
        slope = Add (cdf, weighted)
        dx = Mul (dy, slope)
    }""",
    # dx = y * (dy - sum(dy * y))
    f"""SoftmaxGrad_13 (dy, y) => (dx) {{
        {_LAST_AXIS}
        product = Mul (dy, y)
        sum = ReduceSum (product, last)
        centred = Sub (dy, sum)
        dx = Mul (y, centred)
    }}""",
    # dx = dy - exp(y) * sum(dy)
    f"""LogSoftmaxGrad_13 (dy, y) => (dx) {{
        {_LAST_AXIS}
        sum = ReduceSum (dy, last)
        softmax = Exp (y)
        share = Mul (softmax, sum)
        dx = Sub (dy, share)
    }}""",
    # The loss is the batch mean of -log p(label), so dx = (p - onehot(label)) * dy / examples.
    """SoftmaxCrossEntropyLossGrad (dy, log_probabilities, labels) => (dx) {
        count = Shape <start = 0, end = 1> (log_probabilities)
        classes = Shape <start = 1, end = 2> (log_probabilities)
        off_and_on = Constant <value = float[2] {0.0, 1.0}> ()
        target = OneHot <axis = -1> (labels, classes, off_and_on)
        probabilities = Exp (log_probabilities)
        difference = Sub (probabilities, target)
        examples = CastLike (count, dy)
        share = Div (dy, examples)
        dx = Mul (difference, share)
    }""",
    # With scaled = dy * scale, dx = (scaled - mean(scaled) - normal * mean(scaled * normal)) / deviation.
    f"""LayerNormalizationGrad (dy, x, scale, mean, inverse_deviation) => (dx, dscale, dbias) {{
        {_LAST_AXIS}
        first = Constant <value = int64[1] {{0}}> ()
        centred = Sub (x, mean)
        normal = Mul (centred, inverse_deviation)
        scaled = Mul (dy, scale)
        mean_scaled = ReduceMean <axes = [-1]> (scaled)
        product = Mul (scaled, normal)
        mean_product = ReduceMean <axes = [-1]> (product)
        along = Mul (normal, mean_product)
        without_mean = Sub (scaled, mean_scaled)
        without_both = Sub (without_mean, along)
        dx = Mul (without_both, inverse_deviation)
        width = Shape (scale)
        rows = Concat <axis = 0> (last, width)
        dy_normal = Mul (dy, normal)
        dy_normal_rows = Reshape (dy_normal, rows)
        dscale = ReduceSum <keepdims = 0> (dy_normal_rows, first)
        dy_rows = Reshape (dy, rows)
        dbias = ReduceSum <keepdims = 0> (dy_rows, first)
    }}""",
    "Scale (x, factor) => (y) { divisor = CastLike (factor, x) y = Div (x, divisor) }",
    # In these models, Gather reads one index. This index gets the gradient, and all others get zeros.
    """GatherGrad <axis> (shape, index, dy) => (dx) {
        axis = Constant <value_int: int = @axis> ()
        one = Constant <value = int64[1] {1}> ()
        axes = Reshape (axis, one)
        slice = Unsqueeze (dy, axes)
        zero = Constant <value = float {0.0}> ()
        zeros = Expand (zero, shape)
        slice_shape = Shape (slice)
        places = Expand (index, slice_shape)
        dx = ScatterElements <axis: int = @axis> (zeros, places, slice)
    }""",
    # The convolution splits images [n, C, h k, w k] into patches of k x k, so its weight gradient is one matrix
    # product.
    """ConvGrad (dy, x, kernel) => (dkernel, dbias) {
        one = Constant <value = int64[1] {1}> ()
        last = Constant <value = int64[1] {-1}> ()
        places = Constant <value = int64[3] {0, 2, 3}> ()
        examples_channels = Shape <start = 0, end = 2> (x)
        height = Shape <start = 2, end = 3> (dy)
        width = Shape <start = 3, end = 4> (dy)
        patch_height = Shape <start = 2, end = 3> (kernel)
        patch_width = Shape <start = 3, end = 4> (kernel)
        cut = Concat <axis = 0> (examples_channels, height, patch_height, width, patch_width)
        x_cut = Reshape (x, cut)
        x_patches = Transpose <perm = [0, 2, 4, 1, 3, 5]> (x_cut)
        patch = Shape <start = 3> (x_patches)
        patch_size = ReduceProd <axes = [0]> (patch)
        by_patch = Concat <axis = 0> (last, patch_size)
        patches = Reshape (x_patches, by_patch)
        filters = Shape <start = 0, end = 1> (kernel)
        by_filter = Concat <axis = 0> (filters, last)
        dy_by_filter = Transpose <perm = [1, 0, 2, 3]> (dy)
        dy_rows = Reshape (dy_by_filter, by_filter)
        product = MatMul (dy_rows, patches)
        kernel_shape = Shape (kernel)
        dkernel = Reshape (product, kernel_shape)
        dbias = ReduceSum <keepdims = 0> (dy, places)
    }""",
)


def replace_training_operators(model: Any) -> dict[str, str]:
    """Replace a model's training operators by standard ones. Return the names of the gradients by parameter.

    The loss remains the first output. The gradients follow in the order of the returned names. Raises EngineError for
    operators that it cannot replace, such as a softmax along another axis than the last. The Vision Transformers that
    early versions of fedbus built contain no such operator.
    """
    parsed = [parser.parse_function(_HEADER + text) for text in _FUNCTIONS]
    functions = {function.name: function for function in parsed}
    gradients: dict[str, str] = {}
    nodes: list[Any] = []
    for node in model.graph.node:
        if node.domain != _TRAINING_DOMAIN:
            nodes.append(node)
        elif node.op_type == "InPlaceAccumulatorV2":
            # The gradient that this node would accumulate becomes an output instead.
            gradients[node.input[1].removesuffix("_grad")] = node.input[1]
        else:
            nodes += _standard_nodes(node, functions)
    graph = model.graph
    replace_all(graph.node, nodes)
    replace_all(graph.input, (value for value in graph.input if not value.name.endswith(_ACCUMULATOR_INPUTS)))
    replace_all(graph.output, [graph.output[0], *map(helper.make_empty_tensor_value_info, gradients.values())])
    model.functions.extend(functions.values())
    model.opset_import.append(helper.make_opsetid(_DOMAIN, 1))
    model.ir_version = max(model.ir_version, _FUNCTIONS_IR_VERSION)
    return gradients


def _standard_nodes(node: Any, functions: dict[str, Any]) -> Iterator[Any]:
    """Yield standard nodes that replace a training operator. Yield onnxruntime's inference operators unchanged."""
    attributes = attributes_of(node)
    if node.op_type == "ConcatTraining":
        yield from _concat(node, attributes["axis"])
    elif node.op_type == "SplitTraining":
        yield helper.make_node("Split", node.input, node.output, axis=attributes["axis"])
    elif node.op_type in functions:
        outputs = list(node.output)
        if node.op_type == "ConvGrad":
            # ConvGrad's first output is the gradient of the images, which the replacement does not compute.
            image_gradient = outputs.pop(0)
            _check_patches(attributes, image_gradient)
        elif node.op_type != "GatherGrad" and attributes.get("axis", -1) != -1:
            raise EngineError(f"the training model has a {node.op_type} along axis {attributes['axis']}")
        kept = {name: attributes[name] for name in functions[node.op_type].attribute}
        yield helper.make_node(node.op_type, node.input, outputs, domain=_DOMAIN, **kept)
    else:
        yield node


def _concat(node: Any, axis: int) -> Iterator[Any]:
    """Yield nodes that replace ConcatTraining. Its second output, if used, is the length of each input."""
    result, *lengths = node.output
    yield helper.make_node("Concat", node.input, [result], axis=axis)
    if lengths:
        parts = [f"{lengths[0]}.{number}" for number in range(len(node.input))]
        for source, part in zip(node.input, parts, strict=True):
            yield helper.make_node("Shape", [source], [part], start=axis, end=axis + 1)
        yield helper.make_node("Concat", parts, lengths, axis=0)


def _check_patches(attributes: dict[str, Any], image_gradient: str) -> None:
    """Raise EngineError unless a convolution splits images into patches and its input needs no gradient.

    `image_gradient` is the name of that gradient in the graph. ONNX gives an unused output an empty name.
    """
    plain = attributes["kernel_shape"] == attributes["strides"] and not any(attributes["pads"])
    if image_gradient or not plain or attributes.get("group", 1) != 1:
        raise EngineError("the training model has a convolution that does not split images into patches")
