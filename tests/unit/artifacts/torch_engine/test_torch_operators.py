"""The operators of the engine torch give the results of the examples in ONNX's specification."""

from __future__ import annotations

import pkgutil
import re
import warnings
from importlib import import_module
from typing import Any

import numpy as np
import onnx
import pytest
import torch
from onnx import numpy_helper
from onnx.backend.test.case import node as specification
from onnx.backend.test.case.test_case import TestCase as Example

from fedbus.artifacts.torch_engine.graph import DeviceWeights, Graph, OperatorUnknownError
from fedbus.artifacts.torch_engine.operators import OPERATORS, PLAIN_INPUTS
from tests.unit.artifacts.test_torch_engine import CPU, META, LikeAGpu

TYPES = {"float32", "float64", "int32", "int64", "bool", "int8", "uint8"}
NEVER_EXPORTED = re.compile("pool_2d_pads|opset13|range_int32|negative_pad|gemm_high_rank")
"""Pooling with windows that are mostly padding, earlier versions of operators, ranges in int32, crops that wrap or
exceed their axis, and ``Gemm`` of more than matrices."""


def results(graph: onnx.GraphProto, inputs: dict[str, Any], device: torch.device) -> list[torch.Tensor]:
    """Return the results for two users who both have these inputs."""
    run = Graph(graph, [value.name for value in graph.output], DeviceWeights(device, ""))
    return torch.func.vmap(run)({name: torch.tensor(np.stack([x, x])).to(device) for name, x in inputs.items()})


def examples_of_our_operators() -> list[Example]:
    """Return ONNX's examples of the operators of the engine. ``collect_testcases`` would compute all others too."""
    operators = {name.lower() for name in OPERATORS}
    for module in pkgutil.iter_modules(specification.__path__):
        # The modules have names such as "batch_normalization", "and_" and "rangeop".
        operator = module.name.replace("_", "").removesuffix("op")
        if operator in operators:
            # The import computes the examples, and adds them to one list.
            import_module(f"{specification.__name__}.{module.name}")
    return specification._NodeTestCases


@pytest.mark.large
def test_each_example_is_computed_for_several_users_or_refused() -> None:
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        cases = examples_of_our_operators()
    passed, wrong = set(), {}
    for case in cases:
        graph, (inputs, outputs) = case.model.graph, case.data_sets[0]
        kind, values = graph.node[0].op_type, (*inputs, *outputs)
        usual = all(isinstance(x, np.ndarray | np.generic) and x.dtype.name in TYPES and x.size for x in values)
        if len(graph.node) > 1 or kind not in OPERATORS or not usual or NEVER_EXPORTED.search(case.name):
            continue
        given = dict(zip((value.name for value in graph.input), inputs, strict=True))
        for position, name in enumerate(graph.node[0].input):
            if name and position in PLAIN_INPUTS.get(kind, ()):
                graph.initializer.append(numpy_helper.from_array(np.asarray(given.pop(name)), name))
        # As in a training step, the result meets a value that depends on the examples.
        graph.node.append(onnx.helper.make_node("Where", ["true", *[graph.output[0].name] * 2], ["result"]))
        graph.output[0].name, given["true"] = "result", np.array(True)
        try:
            for found, expected in zip(results(graph, given, CPU), outputs, strict=True):
                np.testing.assert_allclose(found[1].numpy(), expected, rtol=1e-3, atol=1e-5, strict=True)
            with LikeAGpu():
                results(graph, given, META)
            passed.add(kind)
        except OperatorUnknownError:
            pass
        except Exception as error:
            wrong[case.name] = " ".join(str(error).split())[:130]
    assert not wrong, "\n".join(f"{name}: {error}" for name, error in wrong.items())
    # The examples of casts are not arrays.
    assert OPERATORS.keys() - passed == {"Cast", "CastLike"}
