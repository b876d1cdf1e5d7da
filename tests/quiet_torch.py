"""Speed up building artifacts in tests. Importing this module is enough.

torch formats a message for each step of its tracing if its trace logger has a handler. pytest adds a handler to every
registered logger. So this module gives torch a logger that is not registered.

Each export collects the ONNX translations of a thousand operators, which takes longer than exporting a small model. No
test adds a translation, so all exports of a process share one registry. Likewise, a process asks torch's dispatcher
only once for its composite operators.
"""

import logging
from functools import cache

from torch._export import utils
from torch._logging import _internal
from torch.onnx._internal.exporter._registration import ONNXRegistry

_internal.trace_log = logging.Logger("torch.__trace")
ONNXRegistry.from_torchlib = staticmethod(cache(ONNXRegistry.from_torchlib))
utils._materialize_cpp_cia_ops = cache(utils._materialize_cpp_cia_ops)
