"""Import the user's code, and answer the parent's requests until it closes the connection."""

from __future__ import annotations

import contextlib
import functools
import importlib.util
import os
import socket
import sys
import time
import traceback
from collections.abc import Callable, Mapping
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from pathlib import Path
from types import ModuleType, SimpleNamespace
from typing import Any

from .confinement import NATIVE_WRITERS, Confinement
from .seeding import Seeder
from .study import Study
from .task import WrongResult, first_model
from .wire import Wire


class _Loader(SourceFileLoader):
    """Runs the sources that the parent has hashed, whatever the files hold by now.

    Attributes:
        after_import: gets each module of ``NATIVE_WRITERS``, such as torch, once it is imported.
    """

    sources: Mapping[str, str] = {}
    after_import: Callable[[ModuleType], None]

    @classmethod
    def find_spec(cls, name: str, path: Any, target: Any = None) -> ModuleSpec | None:
        spec = PathFinder.find_spec(name, path)
        if spec and spec.origin and (name in NATIVE_WRITERS or spec.origin in cls.sources):
            spec.loader = cls(name, spec.origin)
        return spec

    def get_code(self, fullname: str) -> Any:
        if self.path not in self.sources:
            return super().get_code(fullname)
        return self.source_to_code(self.sources[self.path].encode("latin-1"), self.path)

    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        if self.name in NATIVE_WRITERS:
            _Loader.after_import(module)


def _import(run: Any) -> Any:
    """Import the code. Return a function that makes the object which answers for one site."""
    _Loader.sources = run.sources
    sys.meta_path.insert(sys.meta_path.index(PathFinder), _Loader)
    sys.path.insert(0, run.folder)
    if run.app:
        from .flower import FlowerApp

        return FlowerApp
    (path,) = sys.argv[:] = list(run.sources)[:1]
    name = Path(path).stem
    loader = _Loader(f"own_{name}" if name in sys.modules else name, path)
    spec: Any = importlib.util.spec_from_loader(loader.name, loader)
    module = sys.modules[loader.name] = importlib.util.module_from_spec(spec)
    loader.exec_module(module)
    return functools.partial(Study, module)


def _traceback(error: BaseException) -> str:
    """Return the text of an error, from the first frame of the user's code."""
    frames, ours = error.__traceback__, (os.path.dirname(__file__), "<frozen")
    while frames and frames.tb_frame.f_code.co_filename.startswith(ours):
        frames = frames.tb_next
    return "".join(traceback.format_exception(type(error), error, frames)).rstrip()


class _Session:
    """Answers the requests of the parent, for one site or for all users of a simulation."""

    def __init__(self) -> None:
        self._seeder = Seeder()
        self._confinement: Confinement | None = None
        self._run: dict[str, Any] = {}
        self._new_code: Any = None
        self._code: Any = None
        # A simulation selects its users in turn, and each loads its data once.
        self._loaded: dict[str, tuple[Any, dict[str, Any]]] = {}
        _Loader.after_import = self._prepare

    def answer(self, request: Any) -> dict[str, Any]:
        """Return the reply to a request, or the description of its error."""
        try:
            self._seeder.seed(request.seed, request.entropy)
            reply = self._reply(request)
        except WrongResult as error:
            reply = {"wrong": error.args}
        except BaseException as error:
            reply = {
                "raised": _traceback(error),
                "lacks_package": isinstance(error, ImportError),
                "lacks_key": isinstance(error, KeyError),
            }
        # The code may have caught the error, and gone on without its file.
        if self._confinement and self._confinement.refused:
            return {"shared_file": self._confinement.refused}
        return reply

    def _reply(self, request: Any) -> dict[str, Any]:
        if request.call == "confine":
            self._confinement = Confinement(request.folder)
            return {}
        if request.call == "import":
            self._new_code = _import(request)
            return self._select(request)
        if request.call == "select":
            return self._select(request)
        if request.call == "torch.load":
            return first_model(importlib.import_module("torch").load(request.path, "cpu", weights_only=True))
        began = time.process_time()
        reply: dict[str, Any] = getattr(self._code, request.call)(request)
        reply["cpu_s"] = time.process_time() - began
        if request.call == "load":
            self._loaded[self._run["site"]] = self._code, reply
        return reply

    def _select(self, request: Any) -> dict[str, Any]:
        """Turn to the site that the request names. Return the reply of its ``load``, if it has loaded its data."""
        run = self._run
        run.update(vars(request))
        run["shapes"] = {name: tuple(shape) for name, shape in run["shapes"].items()}
        if run.get("site") in self._loaded:
            self._code, reply = self._loaded[run["site"]]
            return reply
        self._code = self._new_code(SimpleNamespace(**run))
        return {}

    def _prepare(self, module: ModuleType) -> None:
        if module.__name__ == "torch":
            self._seeder.seed_torch(module)
        if self._confinement:
            self._confinement.guard(module)


def serve(descriptor: int) -> None:
    """Answer the requests on a socket."""
    os.set_inheritable(descriptor, False)
    wire = Wire(socket.socket(fileno=descriptor))
    session = _Session()
    with contextlib.suppress(ConnectionError):
        while True:
            wire.send(session.answer(SimpleNamespace(**wire.receive())))
