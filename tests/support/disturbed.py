"""Watch or stop a process at each *step* by which it changes a folder: a new file, a rename, a link or a deletion.

``python -m tests.support.disturbed HOW NUMBER OUT WORDS…`` runs ``fedbus WORDS``, which writes into OUT. HOW is

- a signal, such as ``SIGKILL``, which it gets before its step NUMBER;
- ``watch``: print a line of JSON with the ``state_of`` OUT before each step;
- ``limit``: let no file grow beyond NUMBER bytes.
"""

from __future__ import annotations

import contextlib
import hashlib
import io
import itertools
import json
import os
import resource
import signal
import sys
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

type State = dict[str, str] | None

_CHANGES = {"os.rename", "os.remove", "os.link", "os.mkdir", "os.rmdir", "shutil.rmtree"}
_EXCHANGES = {"renameat2", "renamex_np"}


def state_of(out: Path) -> State:
    """Return the digests of the files that a user sees below a folder, or None if it is missing."""
    if not out.exists():
        return None
    names = (path.relative_to(out).as_posix() for path in out.rglob("*") if path.is_file())
    visible = (name for name in names if "/." not in f"/{name}")
    return {name: hashlib.sha256((out / name).read_bytes()).hexdigest() for name in visible}


def before_each_step(around: Path, act: Callable[[int], object]) -> None:
    """Call ``act`` with the number of each step below a folder, for the rest of this process, but not in its forks."""
    numbers = itertools.count()
    process = os.getpid()
    one_at_a_time = threading.Lock()

    def hook(event: str, arguments: tuple[Any, ...]) -> None:
        is_change = event in _CHANGES or (event == "open" and arguments[2] & os.O_CREAT)
        is_inside = is_change and os.path.abspath(str(arguments[0])).startswith(str(around))
        is_exchange = event == "ctypes.dlsym" and arguments[1] in _EXCHANGES
        if (is_inside or is_exchange) and os.getpid() == process:
            with one_at_a_time:
                act(next(numbers))

    sys.addaudithook(hook)


def main() -> None:
    how, number, out, *sys.argv[1:] = sys.argv[1:]
    states = list[State]()
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    if how == "watch":
        before_each_step(Path(out).parent, lambda _: states.append(state_of(Path(out))))
    elif how == "limit":
        resource.setrlimit(resource.RLIMIT_FSIZE, (int(number), limits[1]))
    else:
        before_each_step(
            Path(out).parent, lambda step: step == int(number) and signal.raise_signal(signal.Signals[how])
        )
    # The log is a file too, so it gets the errors once the limit has ended.
    errors = io.StringIO()
    try:
        with contextlib.redirect_stdout(io.StringIO()), contextlib.redirect_stderr(errors):
            from fedbus.cli.main import main as fedbus

            fedbus()
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
        print(errors.getvalue(), end="")
        if how == "watch":
            print(f"\n{json.dumps(states)}")


if __name__ == "__main__":
    main()
