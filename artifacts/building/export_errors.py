"""Turn torch's long reports of a failed export into one sentence that says what to change in the model.

torch has no error codes for these failures, so the causes are recognised by the text of its messages. A message that is
not recognised is quoted instead.
"""

from __future__ import annotations

import io
import logging
import re
import sys
import warnings
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, redirect_stderr
from traceback import extract_tb

from fedbus.artifacts.building.diagnosis import COLOUR_CODES, MAX_QUOTE_LENGTH, frames_in, location_text
from fedbus.artifacts.building.torch_internals import CAUSAL_MASK_CHECK
from fedbus.artifacts.errors import ExportError
from fedbus.bus.errors import FedbusError

_OPERATOR = re.compile(r"OpOverload\(op='([\w.]+)'")
"""Finds the name of the operator in torch's message that it cannot be translated to ONNX."""
_DATA_DEPENDENCE = re.compile(r"data-dependent|\b_local_scalar_dense\b|aten\.item\b|DataDependent|unbacked symbol")
"""Matches torch's messages about code that needs a tensor's values, which are unknown during tracing."""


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
        self._awaits_line_feed = False

    def write(self, text: str) -> int:
        # The graph is printed as Python code. The line feed after it comes in a separate call, and is dropped too.
        if "def forward(" in text or (self._awaits_line_feed and text == "\n"):
            self._awaits_line_feed = text != "\n"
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
    """Return the error for the first known failure that the messages of the exception and its causes match."""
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
    # torch quotes the lines of the model's code in its message.
    frames = frames_in(message)
    where = location_text(frames[0]) if frames else ""
    if CAUSAL_MASK_CHECK in functions:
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
