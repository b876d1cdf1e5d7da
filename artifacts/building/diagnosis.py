"""Find out why a user's model fails in a build, and which line of its code is the cause.

``explain_export_errors`` shortens torch's messages about a failed export to one sentence. ``find_origin`` finds the
operator that first computes infinity or "not a number".
"""

from __future__ import annotations

import io
import logging
import re
import sys
import sysconfig
import warnings
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, redirect_stderr
from pathlib import Path
from traceback import FrameSummary, extract_stack, extract_tb
from typing import Any, NamedTuple

import torch
from torch import Tensor
from torch.utils._python_dispatch import TorchDispatchMode
from torch.utils._pytree import tree_leaves

from fedbus.artifacts.errors import ExportError
from fedbus.bus.errors import FedbusError

MAX_QUOTE_LENGTH = 200
"""Longest quotation in an error message, such as a line of code, in characters."""
_LIBRARY_FOLDERS = (
    Path(__file__).parents[2],
    *(Path(sysconfig.get_path(name)) for name in ("stdlib", "purelib", "platlib")),
)
"""Folders whose code does not belong to the model: fedbus, the standard library and installed packages."""
_OPERATOR = re.compile(r"OpOverload\(op='([\w.]+)'")
_DATA_DEPENDENCE = re.compile(r"data-dependent|\b_local_scalar_dense\b|aten\.item\b|DataDependent|unbacked symbol")
_CODE_LINE = re.compile(r'File "([^"\n]+)", line (\d+), in .*\n\s*(.+)')
"""Matches the line of model code that torch names as the cause."""
COLOUR_CODES = re.compile(r"\x1b\[\d*m")
_GRADIENT_NODE = re.compile(r"(\w+?)Backward\d*$")
_REASONS = {
    "log": "the logarithm of 0 or of a negative number",
    "sqrt": "the square root of a negative number",
    "rsqrt": "1 / sqrt(x) of 0 or of a negative number",
    "div": "a division by 0",
    "reciprocal": "a division by 0",
    "exp": "exp(x) of a large number",
}
"""Descriptions of operators whose result is not finite for some finite inputs."""
_ADVICE = {"exp": "subtract the largest value first, as torch.softmax does"}
_CLAMP_HINT = "keep its argument away from such values, as x.clamp(min=1e-6) does"


def user_location(error: BaseException) -> str:
    """Return " in FILE, line N: `code`" for the innermost traceback frame in the model's code, or "" without one."""
    frames = [frame for frame in extract_tb(error.__traceback__) if is_user_code(frame.filename)]
    return _location_text(frames[-1].filename, frames[-1].lineno or 0, frames[-1].line or "") if frames else ""


def forward_error(problem: str, error: Exception) -> ExportError:
    """Return the error for any exception of a model's forward pass. The exception's own message explains it best."""
    hint = "correct the model's code, or the input declared in fedbus.Model"
    return ExportError(f"{problem}{user_location(error)}: {type(error).__name__}: {error}", hint=hint)


def _location_text(file: str, number: int, code: str) -> str:
    """Return a code location as " in FILE, line N: `code`", to append to an error message."""
    return f" in {Path(file).name}, line {number}: `{code.strip()[:MAX_QUOTE_LENGTH]}`"


def is_user_code(file: str) -> bool:
    """Return whether a source file belongs neither to fedbus, nor to Python or an installed package."""
    # Code without a file has a name such as <string>.
    return not file.startswith("<") and not any(Path(file).is_relative_to(folder) for folder in _LIBRARY_FOLDERS)


@contextmanager
def explain_export_errors() -> Iterator[None]:
    """Turn any exception that torch raises inside this block into an ExportError with the reason.

    Errors of fedbus pass unchanged. Warnings and torch's log messages are hidden.
    """
    try:
        with warnings.catch_warnings(), _silent(logging.getLogger("torch")), redirect_stderr(_StderrWithoutGraphs()):
            warnings.simplefilter("ignore")
            yield
    except FedbusError:
        raise
    except Exception as error:
        # torch has no common base class for errors of tracing and conversion.
        raise _export_error(error) from error


class _StderrWithoutGraphs(io.TextIOBase):
    """Standard error without the graph that torch prints before it raises. Other output, such as progress, is kept."""

    def __init__(self) -> None:
        self._stream = sys.stderr
        self._dropped = False

    def write(self, text: str) -> int:
        # torch writes the line feed after the graph in a separate call.
        if "def forward(" in text or (self._dropped and text == "\n"):
            self._dropped = text != "\n"
            return len(text)
        return self._stream.write(text)

    def flush(self) -> None:
        self._stream.flush()

    def isatty(self) -> bool:
        return self._stream.isatty()

    def fileno(self) -> int:
        return self._stream.fileno()


@contextmanager
def _silent(logger: logging.Logger) -> Iterator[None]:
    """Turn a logger off. torch also logs the errors that it raises, at length."""
    level = logger.level
    logger.setLevel(logging.CRITICAL + 1)
    try:
        yield
    finally:
        logger.setLevel(level)


def _export_error(error: Exception) -> ExportError:
    message = " ".join(str(cause) for cause in _causes(error))
    if "complex-valued" in message:
        return ExportError(
            "the model or its gradient computes with complex numbers, which ONNX does not support",
            hint="write that part with real numbers, or train only the layers after it",
        )
    if operator := _OPERATOR.search(message):
        return ExportError(
            f"ONNX has no operator for {operator[1]}, which the model or its gradient needs",
            hint="write that part of the model with other operators, or train only the layers after it",
        )
    if "Constraints violated (batch)" in message or "marked batch as dynamic" in message:
        return ExportError(
            "the model takes batches of one size only",
            hint="use x.shape[0] or -1 instead of a fixed batch size in its code",
        )
    frames = [frame for cause in _causes(error) for frame in extract_tb(cause.__traceback__)]
    if "failed to unpack the object" in message and any(frame.filename.endswith("modules/rnn.py") for frame in frames):
        return ExportError(
            "the model packs texts of different lengths for a recurrent layer, which cannot be exported",
            hint="leave out pack_padded_sequence: fedbus pads all texts to the same length",
        )
    if _DATA_DEPENDENCE.search(message):
        return _data_dependence_error(message, [frame.name for frame in frames])
    if "does not require grad" in message:
        return ExportError(
            "no gradient reaches the trained parameters",
            hint="look for detach() or torch.no_grad() in the model's forward",
        )
    first = next((line for line in COLOUR_CODES.sub("", str(error)).splitlines() if line.strip()), "")
    return ExportError(
        f"the model cannot be exported: {type(error).__name__}: {first[:MAX_QUOTE_LENGTH]}",
        hint="its control flow may depend on computed values, or it may not accept its declared input",
    )


def _data_dependence_error(message: str, functions: Sequence[str]) -> ExportError:
    """Explain the error for a model whose control flow depends on tensor values.

    `functions` are the names of the functions in the traceback.
    """
    line = _CODE_LINE.search(message)
    where = _location_text(line[1], int(line[2]), line[3]) if line else ""
    if "_detect_is_causal_mask" in functions:
        return ExportError(
            f"torch checks the values of a mask to find out whether it is causal{where}",
            hint="pass is_causal=True together with the mask",
        )
    return ExportError(
        f"the model's control flow depends on computed values{where or ', as in `if x.mean() > 0`'}",
        hint="use torch.where instead of `if`, and keep results in tensors instead of calling .item()",
    )


def _causes(error: BaseException | None) -> Iterator[BaseException]:
    while error is not None:
        yield error
        error = error.__cause__


class Origin(NamedTuple):
    """The cause of a result that is not finite, with its place in the user's code, and how to avoid it."""

    cause: str
    hint: str


def find_origin(compute: Callable[[], Sequence[Tensor]]) -> Origin | None:
    """Return why a result of `compute` is not finite, or None if all results are finite.

    `compute` may also calculate gradients. Infinities that do not reach a result, such as those in the mask of an
    attention layer, do not count.
    """
    recorder = _Recorder()
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        # In this mode, torch stores for each gradient which line of the forward pass it belongs to.
        with torch.autograd.set_detect_anomaly(True, check_nan=False), recorder:
            results = compute()
    broken = [result for result in results if not _is_finite(result)]
    return recorder.origin_of(broken[:1]) if broken else None


class _Recorder(TorchDispatchMode):
    """Runs operators and records the origin of every tensor that is not finite."""

    def __init__(self) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self._origins: dict[int, Origin] = {}
        self._kept: list[Tensor] = []

    def __torch_dispatch__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        inputs = [value for value in tree_leaves((args, kwargs)) if isinstance(value, Tensor)]
        # An operator can change its input in place, so look at it before.
        broken = [value for value in inputs if not _is_finite(value)]
        results = func(*args, **(kwargs or {}))
        new = [value for value in tree_leaves(results) if isinstance(value, Tensor) and not _is_finite(value)]
        if new:
            origin = self.origin_of(broken) or _current_origin(func)
            for value in new:
                self._origins[value.untyped_storage().data_ptr()] = origin
            # Memory that is in use cannot become that of another tensor.
            self._kept += new
        return results

    def origin_of(self, values: Iterable[Tensor]) -> Origin | None:
        """Return the recorded origin of the first of these tensors that has one."""
        origins = (self._origins.get(value.untyped_storage().data_ptr()) for value in values)
        return next((origin for origin in origins if origin), None)


def _is_finite(value: Tensor) -> bool:
    return not value.is_floating_point() or bool(value.isfinite().all())


def _current_origin(operator: Any) -> Origin:
    """Describe the operator that is running, or the one whose gradient is being computed."""
    node = torch._C._current_autograd_node()
    name = operator.overloadpacket.__name__
    cause = _REASONS.get(name, f"the operator {name}")
    if node is None:
        frames: Sequence[FrameSummary] = extract_stack()
    else:
        metadata: Any = node.metadata
        stack = "\n".join(metadata.get("traceback_") or [])
        frames = [FrameSummary(file, int(line), "", line=code) for file, line, code in _CODE_LINE.findall(stack)]
        if gradient := _GRADIENT_NODE.match(node.name()):
            name = gradient[1].lower()
            cause = f"the gradient of {name}{' at 0' if name in ('sqrt', 'rsqrt', 'log', 'pow', 'div') else ''}"
    own = [frame for frame in frames if is_user_code(frame.filename)]
    where = _location_text(own[-1].filename, own[-1].lineno or 0, own[-1].line or "") if own else ""
    return Origin(cause + where, _ADVICE.get(name, _CLAMP_HINT))
