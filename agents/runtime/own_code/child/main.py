"""Import the user's code, and answer the parent's requests until it closes the connection."""

from __future__ import annotations

import contextlib
import functools
import importlib.util
import os
import random
import socket
import sys
import time
import traceback
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from pathlib import Path
from types import ModuleType, SimpleNamespace
from typing import Any

import numpy as np

from .study import Study
from .task import WrongResult, first_model
from .wire import Wire


class _Loader(SourceFileLoader):
    """Runs the sources that the parent has hashed, whatever the files hold by now. It seeds torch on its import."""

    sources: Any = ()
    seed = 0

    @classmethod
    def find_spec(cls, name: str, path: Any, target: Any = None) -> ModuleSpec | None:
        spec = PathFinder.find_spec(name, path)
        if spec and spec.origin and (name == "torch" or spec.origin in cls.sources):
            spec.loader = cls(name, spec.origin)
        return spec

    def get_code(self, fullname: str) -> Any:
        if self.path not in self.sources:
            return super().get_code(fullname)
        return self.source_to_code(self.sources[self.path].encode("latin-1"), self.path)

    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        if self.name == "torch":
            module.manual_seed(self.seed)


def _seed(seed: int) -> None:
    _Loader.seed = seed
    random.seed(seed)
    np.random.seed(seed)
    if "torch" in sys.modules:
        sys.modules["torch"].manual_seed(seed)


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


def serve(descriptor: int) -> None:
    """Answer the requests on a socket."""
    os.set_inheritable(descriptor, False)
    wire, code, run = Wire(socket.socket(fileno=descriptor)), None, {}
    # A simulation selects its users in turn, and each loads its data once.
    loaded: dict[Any, tuple[Any, dict[str, Any]]] = {}
    with contextlib.suppress(ConnectionError):
        while True:
            request, reply = SimpleNamespace(**wire.receive()), dict[str, Any]()
            try:
                _seed(request.seed % 2**32)
                if request.call == "import":
                    new = _import(request)
                if request.call in ("import", "select"):
                    run.update(vars(request))
                    run["shapes"] = {name: tuple(shape) for name, shape in run["shapes"].items()}
                    code, reply = loaded.get(run.get("site")) or (new(SimpleNamespace(**run)), {})
                elif request.call == "torch.load":
                    reply = first_model(importlib.import_module("torch").load(request.path, "cpu", weights_only=True))
                else:
                    began = time.process_time()
                    reply = {**getattr(code, request.call)(request), "cpu_s": time.process_time() - began}
                    if request.call == "load":
                        loaded[run["site"]] = code, reply
            except WrongResult as error:
                reply = {"wrong": error.args}
            except BaseException as error:
                reply = {"raised": _traceback(error), "lacks_package": isinstance(error, ImportError)}
            wire.send(reply)
            del request, reply
