"""Create the optimizer model for the training API of the package onnxruntime-training.

That API prescribes the names of the graph's inputs. The graph does not depend on the model that is trained.
"""

from __future__ import annotations

from typing import Any, Literal

import numpy as np
from onnx import TensorProto, helper, numpy_helper

from fedbus.artifacts.graph_names import LEARNING_RATE_INITIALIZER
from fedbus.artifacts.graphs import IR_VERSION
from fedbus.artifacts.options import BETAS, EPSILON

_GAIN = "fedbus.learning_rate_gain"
# The training API passes this learning rate to every optimizer model, and its JavaScript version cannot change it. The
# graph divides it out.
_PASSED_LEARNING_RATE = 1e-3
# SGDOptimizerV2 does not load in the browser, so AdamWOptimizer has to compute plain SGD. With both betas 0 it computes
# g / (|g| + epsilon). For an epsilon far above any gradient, this is g / epsilon, and a learning rate multiplied by
# epsilon restores g. Its moments never influence the next step.
_STATELESS_EPSILON = 1e8


def build_optimizer(
    kind: Literal["sgd", "adamw"], *, learning_rate: float, weight_decay: float = 0.0, clip_norm: float | None = None
) -> bytes:
    """Return an optimizer model for onnxruntime's training API, native and in the browser.

    "sgd" computes p - lr * g, then applies weight decay. It has no state. "adamw" is the method of Loshchilov and
    Hutter 2019 (arXiv 1711.05101) as AdamWOptimizer implements it. `clip_norm` limits the global L2 norm of the
    gradient before the step. The learning rate is an initializer, so that engines can replace it.
    """
    stateless = kind == "sgd"
    # The graph's rate is the passed rate * gain * the wanted rate. So the gain cancels the passed rate, and for plain
    # SGD also AdamW's division by epsilon.
    gain = (_STATELESS_EPSILON if stateless else 1.0) / _PASSED_LEARNING_RATE
    gradients = "gradients"
    nodes = [
        helper.make_node("Mul", ["learning_rate", _GAIN], ["unit"], name="cancel_fed_learning_rate"),
        helper.make_node("Mul", ["unit", LEARNING_RATE_INITIALIZER], ["rate"], name="apply_learning_rate"),
    ]
    values = []
    if clip_norm is not None:
        clip = helper.make_node(
            "InplaceClipGradNorm", [gradients], ["clipped"], name="clip", domain="com.microsoft", max_norm=clip_norm
        )
        nodes.append(clip)
        values.append(helper.make_tensor_sequence_value_info("clipped", TensorProto.FLOAT, None))
        gradients = "clipped"
    nodes.append(
        helper.make_node(
            "AdamWOptimizer",
            ["rate", "step", "params", gradients, "first_order_moments", "second_order_moments"],
            ["updated"],
            name="update",
            domain="com.microsoft",
            # The operator calls Adam's two betas alpha and beta.
            alpha=0.0 if stateless else BETAS[0],
            beta=0.0 if stateless else BETAS[1],
            epsilon=_STATELESS_EPSILON if stateless else EPSILON,
            # The kernel multiplies the decay by the learning rate, which contains the factor epsilon for plain SGD.
            weight_decay=weight_decay / _STATELESS_EPSILON if stateless else weight_decay,
            correct_bias=0 if stateless else 1,
            # Mode 1 applies the weight decay after the update.
            adam_mode=1,
        )
    )
    sequences = ["params", "gradients", "first_order_moments", "second_order_moments"]
    graph = helper.make_graph(
        nodes,
        "optimizer",
        inputs=[
            helper.make_tensor_value_info("learning_rate", TensorProto.FLOAT, [1]),
            helper.make_tensor_value_info("step", TensorProto.INT64, [1]),
            *(helper.make_tensor_sequence_value_info(name, TensorProto.FLOAT, None) for name in sequences),
        ],
        outputs=[helper.make_tensor_value_info("updated", TensorProto.BOOL, [1])],
        initializer=[_scalar(_GAIN, gain), _scalar(LEARNING_RATE_INITIALIZER, learning_rate)],
        value_info=values,
    )
    opsets = [helper.make_opsetid("", 15), helper.make_opsetid("com.microsoft", 1)]
    model = helper.make_model(graph, producer_name="fedbus", opset_imports=opsets, ir_version=IR_VERSION)
    content: bytes = model.SerializeToString(deterministic=True)
    return content


def _scalar(name: str, value: float) -> Any:
    return numpy_helper.from_array(np.array([value], dtype="<f4"), name)
