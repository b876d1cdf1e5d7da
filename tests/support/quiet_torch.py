"""Speed up building artifacts in tests. Importing this module is enough.

torch formats a message for each step of its tracing if its trace logger has a handler. pytest adds a handler to every
registered logger. So this module gives torch a logger that is not registered.

Each export collects the ONNX translations of a thousand operators, which takes longer than exporting a small model. No
test adds a translation, so all exports of a process share one registry. Likewise, a process asks torch's dispatcher
only once for its composite operators.

The export also computes the shape of every result a second time, and notes a stack trace for every operator. Neither
changes its files.
"""

import logging
from functools import cache

import torch.fx
from torch._export import utils
from torch._logging import _internal
from torch.onnx._internal.exporter._registration import ONNXRegistry
from torch.onnx._internal.fx.passes import type_promotion

_promote_and_run = type_promotion._TypePromotionInterpreter.run_node


def _promote_types(interpreter: type_promotion._TypePromotionInterpreter, node: torch.fx.Node) -> object:
    """Promote the types of an operator as torch does, and return the result that tracing has noted for it."""
    results = [each.meta.get("val") for each in (node, *node.all_input_nodes)]
    # torch refuses some models only here, because they compute with a number from ``item()``.
    if node.op != "call_function" or not all(isinstance(result, torch.Tensor | torch.SymInt) for result in results):
        return _promote_and_run(interpreter, node)
    if rule := type_promotion.get_type_promotion_rule(node, interpreter.type_promotion_table):
        with interpreter._set_current_node(node):
            interpreter._maybe_promote_node(node, rule)
    return node.meta["val"]


type_promotion._TypePromotionInterpreter.run_node = _promote_types
torch.fx.config.do_not_emit_stack_traces = True
_internal.trace_log = logging.Logger("torch.__trace")
ONNXRegistry.from_torchlib = staticmethod(cache(ONNXRegistry.from_torchlib))
utils._materialize_cpp_cia_ops = cache(utils._materialize_cpp_cia_ops)
