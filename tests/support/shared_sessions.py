"""Let the engines of one process share onnxruntime's sessions for the same files.

Opening the default model takes a fifth of a second, and most tests of runs open it again. A session of a training
step has no state, because the parameters are its inputs.
"""

from __future__ import annotations

import hashlib
from functools import lru_cache
from pathlib import Path
from typing import Any

from fedbus.artifacts.engines import step
from fedbus.artifacts.engines.sessions import InferenceSession, session_options
from fedbus.artifacts.manifest import WEIGHTS_FILE

MAX_BYTES = 2 << 20
"""Models above this size are not cached, because their sessions need a lot of memory."""
KEPT = 16
"""Number of sessions in the cache."""


def share() -> None:
    """Make later engines of this process share their sessions."""
    step.InferenceSession = _session


def open_ahead(artifacts: Path) -> None:
    """Open the sessions of a model, for the processes that are forked later."""
    for name in ("predict.onnx", "step.onnx"):
        _session(str(artifacts / name), session_options(threads=1))


def _session(model: str | bytes, options: Any) -> InferenceSession:
    # The threads of a session do not exist in a fork.
    if not isinstance(model, str) or options.intra_op_num_threads != 1:
        return InferenceSession(model, options)
    files = [file for file in (Path(model), Path(model).with_name(WEIGHTS_FILE)) if file.is_file()]
    if sum(file.stat().st_size for file in files) > MAX_BYTES:
        return InferenceSession(model, options)
    shared = _place_for(*(hashlib.sha256(file.read_bytes()).digest() for file in files))
    if not shared:
        shared.append(InferenceSession(model, options))
    return shared[0]


@lru_cache(maxsize=KEPT)
def _place_for(*digests: bytes) -> list[InferenceSession]:
    return []
