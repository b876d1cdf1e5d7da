"""Implement the names of this package for Windows. ``posix.py`` says what each is for."""

from __future__ import annotations

import errno
import io
import logging
import os
import re
import secrets
import signal
import socket
import ssl
import stat
import subprocess
import sys
import time
from asyncio import AbstractEventLoop
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import IO

import ntsecuritycon
import psutil
import tenacity
import win32con
import winerror

from fedbus.bus.process.systems import windows_api as api

assert sys.platform == "win32"

CONNECT_TO_PARENT = """
import os, socket
port, secret = os.environ.pop("_FEDBUS_PARENT").split()
connection = socket.create_connection(("127.0.0.1", int(port)))
connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)
connection.sendall(secret.encode())
"""
"""A child cannot reliably inherit a socket. So it connects, with a secret that other accounts cannot read."""
CONNECT_S = 120.0
"""Longest wait for that connection. A virus scanner can delay the first start of a Python."""
_SECRET_S = 10.0
"""Longest wait for the secret, which follows the connection at once."""
HAS_CPU_TIMER = False
KILL_SIGNAL = signal.SIGTERM
VENV_PYTHON = r".venv\Scripts\python.exe"
BUSY_S = 5.0
"""Longest wait for a file that another process has open. A virus scanner opens each new file for a moment."""
_POLL_S = 0.02
_EXIT_S = 5.0
"""Longest wait for killed processes. Until they are gone, their files and working folders cannot be deleted."""
_FIRST_CRASH_STATUS = 0xC000_0000
"""From here on, an exit status is the code of an exception, such as 0xC0000005 for an access violation."""
_DEVICE_NAME = re.compile(r"(con|conin\$|conout\$|prn|aux|nul|(com|lpt)[\d¹²³]) *(\..*)?", re.IGNORECASE)
_FORBIDDEN_IN_NAME = re.compile(r'[\x00-\x1f<>:"/\\|?*]|[. ]$')
_PLAIN_WORD = re.compile(r"[\w./\\:=+-]+")
"""A word that needs no quotes. PowerShell would take ``@summary`` for a variable, and ``a,b`` for a list."""
_SPECIAL_IN_DOUBLE_QUOTES = re.compile(r'[$`"“”„]')
_SINGLE_QUOTE = re.compile("['‘’‚‛]")


def create_file(path: Path, mode: int) -> int:
    """Create a private file if ``mode`` gives others no access. Any other file inherits its folder's permissions."""
    return api.open_file(path, win32con.GENERIC_WRITE, win32con.CREATE_NEW, is_private=not mode & stat.S_IRWXO)


def open_to_append(path: str, flags: int) -> int:
    """Let the system append. Python would seek and then write, and could overwrite the line of another process."""
    access = ntsecuritycon.FILE_GENERIC_READ | ntsecuritycon.FILE_APPEND_DATA
    return when_free(lambda: api.open_file(Path(path), access, win32con.OPEN_ALWAYS))


def create_private_folder(path: Path) -> None:
    """Create a folder whose permissions name this account.

    Python's mode 0o700 admits each file's owner instead. A site could then not read an administrator's approval.
    """
    path.parent.mkdir(parents=True, exist_ok=True)
    try:
        api.create_private_folder(path)
    except OSError:
        if not path.is_dir():
            raise


def make_private(folder: Path) -> None:
    """Admit only this account and administrators, unless the folder is in use already.

    An administrator who prints a helper's key would otherwise shut out the account of the helper's service.
    """
    if not any(folder.glob("[!.]*")):
        with _if_supported():
            api.make_private(folder)


def is_own_folder(path: Path) -> bool:
    """Return whether this is a folder, and no link or junction. Each account has a temporary folder of its own."""
    status = path.lstat()
    return stat.S_ISDIR(status.st_mode) and not status.st_reparse_tag


def is_valid_name(name: str) -> bool:
    """Refuse the names of devices, such as ``aux.txt``, characters such as ``:``, and a final dot or space."""
    return not (_DEVICE_NAME.fullmatch(name) or _FORBIDDEN_IN_NAME.search(name))


def when_free[T](action: Callable[[], T]) -> T:
    """Retry for ``BUSY_S``. Windows neither replaces nor deletes an open file, nor opens one that is being replaced."""
    retrying = tenacity.Retrying(
        retry=tenacity.retry_if_exception_type(PermissionError),
        wait=tenacity.wait_fixed(_POLL_S),
        stop=tenacity.stop_after_delay(BUSY_S),
        reraise=True,
    )
    return retrying(action)


def exchange_folders(first: Path, second: Path) -> None:
    """Always raise OSError, because Windows has no such call."""
    raise OSError(errno.ENOSYS, os.strerror(errno.ENOSYS))


def on_too_large_file(note: Callable[[int], object]) -> None:
    """Do nothing, because Windows has no such limit."""


def sync_folder(folder: Path) -> None:
    """Sync a folder where that is possible. It takes the right to write, which most accounts lack for a drive."""
    with _if_supported(), suppress(PermissionError):
        api.flush_folder(folder)


@contextmanager
def _if_supported() -> Iterator[None]:
    """Ignore that a file system lacks a function, as those of memory sticks and network drives can."""
    try:
        yield
    except OSError as error:
        if error.winerror not in (winerror.ERROR_INVALID_FUNCTION, winerror.ERROR_NOT_SUPPORTED):
            raise


def locked_folder(folder: Path, *, required: bool = False) -> AbstractContextManager[bool]:
    """Hold a file in the folder, which works on every file system. The folder cannot be deleted meanwhile."""
    return lock_file(folder / ".lock")


def locked_file(path: Path) -> AbstractContextManager[bool]:
    """Hold a second file, because a lock on the file itself would keep others from reading and writing it."""
    return lock_file(path.with_name(f".{path.name}.lock"))


@contextmanager
def lock_file(path: Path) -> Iterator[bool]:
    """Try to be the only process that has a file open. Windows deletes it afterwards, even if the process is killed."""
    with ExitStack() as stack:
        try:
            flags = win32con.FILE_FLAG_DELETE_ON_CLOSE
            descriptor = api.open_file(path, win32con.GENERIC_WRITE, win32con.OPEN_ALWAYS, flags=flags, is_shared=False)
        except OSError as error:
            if error.winerror != winerror.ERROR_SHARING_VIOLATION:
                raise
            is_held = False
        else:
            stack.callback(os.close, descriptor)
            is_held = True
        yield is_held


def start_child(
    stack: ExitStack,
    command: Sequence[str],
    *,
    output: int | IO[bytes],
    environment: Mapping[str, str],
    has_workers: bool = False,
) -> tuple[subprocess.Popen[bytes], socket.socket]:
    """Start the child in a job, even without workers: a virtual environment's python.exe only launches the real one."""
    job = stack.enter_context(closing(api.Job()))
    secret = secrets.token_hex()
    with socket.create_server(("127.0.0.1", 0)) as listener:
        _, port = listener.getsockname()
        child = subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            env={"PYTHONIOENCODING": "utf-8", **environment, "_FEDBUS_PARENT": f"{port} {secret}"},
            # The child must start no process before it is in the job. A group of its own keeps Ctrl-C from it.
            creationflags=win32con.CREATE_SUSPENDED | subprocess.CREATE_NEW_PROCESS_GROUP,
        )
        stack.callback(_kill_family, child)
        job.add(child.pid)
        psutil.Process(child.pid).resume()
        return child, stack.enter_context(_accept(listener, child, secret.encode()))


def _accept(listener: socket.socket, child: subprocess.Popen[bytes], secret: bytes) -> socket.socket:
    """Return the connection of the child, and close those of others. Raise ChildProcessError after ``CONNECT_S``."""
    listener.settimeout(_POLL_S)
    deadline = time.monotonic() + CONNECT_S
    while time.monotonic() < deadline:
        try:
            connection, _ = listener.accept()
        except TimeoutError, ConnectionError:
            if child.poll() is not None:
                return _ended_connection()
            continue
        if _knows(connection, secret):
            # Without this, TCP delays short messages.
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)
            return connection
        connection.close()
    raise ChildProcessError(errno.ETIMEDOUT, f"it did not connect to 127.0.0.1 within {CONNECT_S:g} s")


def _ended_connection() -> socket.socket:
    """Return a socket whose other end is closed, so that the caller explains the child's end as any later one."""
    connection, other_end = socket.socketpair()
    other_end.close()
    return connection


def _knows(connection: socket.socket, secret: bytes) -> bool:
    connection.settimeout(_SECRET_S)
    try:
        return secrets.compare_digest(connection.recv(len(secret)), secret)
    except OSError:
        return False


def _kill_family(child: subprocess.Popen[bytes]) -> None:
    """Kill a child and its descendants, and wait for them. The job then kills those whose parent was gone already."""
    with suppress(psutil.Error):
        descendants = psutil.Process(child.pid).children(recursive=True)
        for process in descendants:
            with suppress(psutil.Error):
                process.kill()
        psutil.wait_procs(descendants, _EXIT_S)
    child.kill()
    child.wait()


def prepare_child() -> None:
    """Do nothing, because the child is in a job."""


def set_cpu_timer(seconds: float) -> None:
    """Do nothing, as ``HAS_CPU_TIMER`` says."""


def ended_by_cpu_timer(status: int) -> bool:
    """Return False, because there is no such timer."""
    return False


def crash_of(status: int) -> str | None:
    """Name an exception by its code, in the form in which it can be looked up."""
    return f"exception 0x{status:X}" if status >= _FIRST_CRASH_STATUS else None


@contextmanager
def handling_stop_signals(loop: AbstractEventLoop, handle: Callable[[], None]) -> Iterator[None]:
    """Handle Ctrl-C and Ctrl-Break. The event loop takes no handlers here, but a signal does wake it."""
    # Python would print a traceback if the loop's socket is full, although the loop then wakes anyway.
    signal.set_wakeup_fd(signal.set_wakeup_fd(-1), warn_on_full_buffer=False)
    with ExitStack() as stack:
        for number in (signal.SIGINT, signal.SIGBREAK):
            earlier = signal.signal(number, lambda *_: loop.call_soon_threadsafe(handle))
            stack.callback(signal.signal, number, earlier)
        yield


def trim_heap() -> None:
    """Do nothing, because the heap returns large blocks by itself."""


def account_id() -> str:
    """Return the account's security identifier."""
    return api.account_sid()


def prepare_output() -> None:
    """Write UTF-8 to files and pipes, instead of a code page that lacks ε. Keep harmless tracebacks out of the log."""
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper) and "PYTHONIOENCODING" not in os.environ:
            stream.reconfigure(encoding="utf-8", errors="backslashreplace")
    logging.getLogger("asyncio").addFilter(_is_worth_logging)


def _is_worth_logging(record: logging.LogRecord) -> bool:
    """Drop the error that the event loop reports when it closes a connection which the other end has reset."""
    error = record.exc_info[1] if record.exc_info else None
    return not (isinstance(error, ConnectionError) and "_call_connection_lost" in record.getMessage())


def shell_word(word: str) -> str:
    """Quote for PowerShell. Prefer double quotes, which the Command Prompt understands too."""
    if _PLAIN_WORD.fullmatch(word):
        return word
    if not _SPECIAL_IN_DOUBLE_QUOTES.search(word):
        return f'"{word}"'
    doubled = _SINGLE_QUOTE.sub(r"\g<0>\g<0>", word)
    return f"'{doubled}'"


def shell_line(words: Iterable[str]) -> str:
    """Join for PowerShell, which runs a quoted program only after ``&``."""
    line = " ".join(map(shell_word, words))
    return f"& {line}" if line.startswith(("'", '"')) else line


def system_tls_context() -> ssl.SSLContext:
    """Also trust the public authorities of certifi. Windows lists many only after a browser has needed them."""
    # Imported here, because every command loads this module.
    import certifi

    context = ssl.create_default_context(cafile=certifi.where())
    context.load_default_certs()
    return context
