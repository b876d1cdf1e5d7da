"""Call onnxruntime's training build, which runs in a process with its own Python."""

import pickle
import subprocess
import weakref
from collections.abc import Callable
from contextlib import suppress
from typing import IO, Concatenate, cast

from fedbus.artifacts.errors import EngineError
from fedbus.artifacts.ort_training import child
from fedbus.artifacts.ort_training.training_build import ENVIRONMENT, why_no_training_build


class TrainingProcess:
    """A process of `child.py`. It ends when this object is freed, or when its parent dies."""

    def __init__(self) -> None:
        if reason := why_no_training_build():
            raise EngineError(reason)
        # -I keeps out the modules of this Python. In a new session, the process gets no Ctrl-C.
        command = [str(ENVIRONMENT / "bin/python"), "-I", child.__file__]
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True)
        self._calls = cast(IO[bytes], self._process.stdin)
        self._answers = cast(IO[bytes], self._process.stdout)
        weakref.finalize(self, _end, self._process)

    def call[**P, R](
        self, method: Callable[Concatenate[child.TrainingBuild, P], R], *arguments: P.args, **keywords: P.kwargs
    ) -> R:
        """Run a method in the process. Raise RuntimeError if it fails, and EngineError if the process has died."""
        try:
            pickle.dump((method.__name__, arguments, keywords), self._calls, child.PICKLE_PROTOCOL)
            self._calls.flush()
            result, failure = pickle.load(self._answers)
        except (BrokenPipeError, EOFError, pickle.UnpicklingError) as error:
            raise EngineError(f"onnxruntime's training build has ended with the code {self._process.wait()}") from error
        if failure is not None:
            raise RuntimeError(failure)
        return cast(R, result)


def _end(process: subprocess.Popen[bytes]) -> None:
    # Leaving the block closes the pipes, one of which may still hold a call.
    with suppress(BrokenPipeError), process:
        process.kill()
