"""Keep a user's own code from writing outside of one folder.

The process that trains a site's model alone runs the same code, and must not change the files of the real, federated
training, such as checkpoints. So it gets a working folder of its own, and an audit hook (PEP 578) raises an error
before it writes anywhere else. This prevents mistakes, but it is not a sandbox. The hook misses the writes of other
programs and of most compiled libraries.
"""

from __future__ import annotations

import functools
import os
import sys
import tempfile
from collections.abc import Callable
from typing import Any

_WRITES = os.O_WRONLY | os.O_RDWR | os.O_APPEND | os.O_CREAT | os.O_TRUNC
_CHANGED_ARGUMENTS = {
    "os.link": (1,),
    "os.remove": (0,),
    "os.rename": (0, 1),
    "os.symlink": (1,),
    "os.truncate": (0,),
    "shutil.rmtree": (0,),
    "sqlite3.connect": (0,),
}
"""The positions of the changed paths among the arguments of each audit event."""
NATIVE_WRITERS = {"torch": ("save", "f"), "safetensors": ("serialize_file", "filename")}
"""By module, a function that writes without an audit event, and the name of its second argument, the path."""
_CACHE_VARIABLES = ("HF_HOME", "HF_HUB_CACHE", "HF_DATASETS_CACHE", "TORCH_HOME")
_CACHES = ("huggingface", "torch", "matplotlib")
"""These libraries write locks and downloads into their caches, even if the code only reads a model."""


class SharedFile(BaseException):
    """The code was about to change a file outside of its folder. ``except Exception`` does not catch this."""


def _cache_folders() -> list[str]:
    base = os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")
    moved = [os.environ[name] for name in _CACHE_VARIABLES if os.environ.get(name)]
    # This is matplotlib's cache on Windows and macOS.
    in_home = os.path.expanduser("~/.matplotlib")
    return [*(os.path.join(base, name) for name in _CACHES), *moved, in_home]


class Confinement:
    """Confines this process to a folder for the rest of its life.

    Attributes:
        refused: the first path that the code tried to change outside of it.
    """

    def __init__(self, folder: str) -> None:
        self.refused = ""
        self._allowed = {"/dev/tty", "/proc", *map(os.path.realpath, [folder, os.devnull, *_cache_folders()])}
        # Relative import paths must survive the change of folder, and imports must not write .pyc files outside of it.
        sys.path[:] = map(os.path.abspath, sys.path)
        sys.dont_write_bytecode = True
        # The first call writes a test file into the system's temporary folder, so it must come before the hook.
        tempfile.gettempdir()
        os.chdir(folder)
        os.environ["PWD"] = folder
        sys.addaudithook(self._audit)

    def guard(self, module: Any) -> None:
        """Wrap the module's function in ``NATIVE_WRITERS`` with a check. Call this once the module is imported."""
        name, argument = NATIVE_WRITERS[module.__name__]
        write: Callable[..., Any] = getattr(module, name)

        @functools.wraps(write)
        def checked(*arguments: Any, **named: Any) -> Any:
            self._check(arguments[1] if len(arguments) > 1 else named.get(argument))
            return write(*arguments, **named)

        setattr(module, name, checked)

    def _audit(self, event: str, arguments: tuple[Any, ...]) -> None:
        """Check the paths that an operation would change."""
        if event == "open":
            path, _, flags = arguments
            # The module tempfile opens a folder to create a file in it.
            if flags & _WRITES and not os.path.isdir(path):
                self._check(path)
        elif event in ("tempfile.mkstemp", "tempfile.mkdtemp"):
            # Temporary files are allowed. Their names are random, so the real training does not use the same ones.
            self._allowed.add(os.path.realpath(os.fsdecode(arguments[0])))
        else:
            for position in _CHANGED_ARGUMENTS.get(event, ()):
                self._check(arguments[position])

    def _check(self, path: Any) -> None:
        """Raise SharedFile unless the path or one of its parents is allowed. A descriptor or an open file passes."""
        if not isinstance(path, (str, bytes, os.PathLike)):
            return
        real = ancestor = os.path.realpath(os.fsdecode(path))
        while ancestor not in self._allowed:
            if ancestor == os.path.dirname(ancestor):
                self.refused = self.refused or real
                raise SharedFile(real)
            ancestor = os.path.dirname(ancestor)
