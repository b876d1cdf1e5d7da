"""Answer the parent's calls in the child process. Whatever the user's code raises goes back as a reply."""

from __future__ import annotations

import contextlib
import functools
import importlib
import os
import socket
import time
import traceback
from collections.abc import Callable
from dataclasses import replace
from types import ModuleType
from typing import TYPE_CHECKING, Any

from . import messages
from .confinement import Confinement
from .importing import import_file, use_sources
from .messages import Call, Done, FirstModel, Loaded, ResultT, RunFacts, SeededCall, Seeds, Selected, Succeeded
from .seeding import Seeder
from .tensors import first_model
from .training_file import TrainingFile
from .wire import Message, Wire
from .wrong_result import WrongResult

if TYPE_CHECKING:
    from .flower import FlowerApp

    Code = TrainingFile | FlowerApp


def serve(connection: socket.socket) -> None:
    """Answer the calls on a socket until the parent closes it."""
    wire = Wire(connection)
    session = _Session()
    with contextlib.suppress(ConnectionError):
        while True:
            # A variable for the call or the reply would keep a model in memory during the next call.
            wire.send(session.reply_to(wire.receive()))


class _Session:
    """The state of the child, which serves one site or all users of a simulation."""

    # `Import` sets these three.
    _run: RunFacts
    _new_code: Callable[[RunFacts], Code]
    _code: Code
    """The code with the examples of the site, or of the selected user."""

    def __init__(self) -> None:
        self._seeder = Seeder()
        self._confinement: Confinement | None = None
        # A simulation selects its users in turn, and each loads its data once.
        self._loaded_users: dict[str, tuple[Code, Loaded]] = {}

    def reply_to(self, call: Message) -> Succeeded[Message] | messages.Failure:
        """Return the result of a call, or the description of its failure."""
        assert isinstance(call, Call)
        reply = self._attempt(call)
        # Report a forbidden write even if the call succeeded, because the user's code may have caught that error.
        if self._confinement and self._confinement.refused:
            return messages.WroteOutside(self._confinement.refused)
        return reply

    def _attempt(self, call: Call[Any]) -> Succeeded[Message] | messages.Failure:
        """Seed the random generators and carry out a call. Turn any exception, even ``SystemExit``, into a reply."""
        seeds = call.seeds if isinstance(call, SeededCall) else Seeds()
        try:
            self._seeder.seed(seeds.seed, seeds.entropy)
            began = time.process_time()
            result = self._result_of(call)
            return Succeeded(result, cpu_s=time.process_time() - began)
        except WrongResult as error:
            return messages.ReturnedWrongResult(error.message, error.hint)
        except BaseException as error:
            return messages.Raised(
                _users_traceback(error),
                lacks_package=isinstance(error, ImportError),
                lacks_key=isinstance(error, KeyError),
            )

    def _result_of(self, call: Call[Any]) -> Message:
        if isinstance(call, messages.Confine):
            return _as_result(call, self._confine(call))
        if isinstance(call, messages.Import):
            return _as_result(call, self._import(call))
        if isinstance(call, messages.Select):
            return _as_result(call, self._select(call))
        if isinstance(call, messages.ReadStateDict):
            return _as_result(call, _read_state_dict(call.path))
        if isinstance(call, messages.Describe):
            return _as_result(call, self._code.describe())
        if isinstance(call, messages.Load):
            return _as_result(call, self._load(call))
        if isinstance(call, messages.Train):
            return _as_result(call, self._code.train(call))
        if isinstance(call, messages.Evaluate):
            return _as_result(call, self._code.evaluate(call))
        # The parent sends none of the following to a Flower app.
        if isinstance(self._code, TrainingFile):
            if isinstance(call, messages.Initial):
                return _as_result(call, self._code.initial())
            if isinstance(call, messages.Take):
                return _as_result(call, self._code.take(call))
            if isinstance(call, messages.Save):
                return _as_result(call, self._code.save(call))
        raise NotImplementedError(call.name)

    def _confine(self, call: messages.Confine) -> Done:
        self._confinement = Confinement(call.folder)
        return Done()

    def _import(self, call: messages.Import) -> Done:
        use_sources(call.folder, call.sources, after_import=self._prepare_library)
        if call.app:
            # This imports flwr, which the Python of a plain file need not have.
            from .flower import FlowerApp

            self._new_code = functools.partial(FlowerApp, call)
        else:
            main_file = next(iter(call.sources))
            self._new_code = functools.partial(TrainingFile, import_file(main_file))
        self._run = call.run
        self._code = self._new_code(call.run)
        return Done()

    def _prepare_library(self, library: ModuleType) -> None:
        """Seed and confine a library that the code has imported in the middle of a call."""
        if library.__name__ == "torch":
            self._seeder.seed_torch(library)
        if self._confinement:
            self._confinement.guard(library)

    def _select(self, call: messages.Select) -> Selected:
        self._run = replace(self._run, site=call.user, layout=call.layout or self._run.layout)
        if call.user in self._loaded_users:
            self._code, loaded = self._loaded_users[call.user]
            return Selected(loaded)
        self._code = self._new_code(self._run)
        return Selected(loaded=None)

    def _load(self, call: messages.Load) -> Loaded:
        loaded = self._code.load(call)
        self._loaded_users[self._run.site] = (self._code, loaded)
        return loaded


def _as_result(call: Call[ResultT], result: ResultT) -> Message:
    """Return the result as it is. The signature makes mypy check that it has the type which the call names."""
    return result


def _read_state_dict(path: str) -> FirstModel:
    torch = importlib.import_module("torch")
    return first_model(torch.load(path, "cpu", weights_only=True))


def _users_traceback(error: BaseException) -> str:
    """Return the text of an error, without the first frames, which belong to this package and to importlib."""
    hidden_files = (os.path.dirname(__file__), "<frozen")
    frames = error.__traceback__
    while frames and frames.tb_frame.f_code.co_filename.startswith(hidden_files):
        frames = frames.tb_next
    return "".join(traceback.format_exception(type(error), error, frames)).rstrip()
