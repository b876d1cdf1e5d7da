"""Implement the names of this package for Linux and macOS. The docstrings hold for Windows too."""

from __future__ import annotations

import errno
import os
import resource
import shlex
import signal
import socket
import stat
import subprocess
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import IO, TYPE_CHECKING

from fedbus.bus.process.children import die_with_parent
from fedbus.bus.process.file_locks import try_lock

if TYPE_CHECKING:
    from asyncio import AbstractEventLoop
    from ssl import SSLContext

CONNECT_TO_PARENT = """
import socket, sys
connection = socket.socket(fileno=int(sys.argv.pop()))
connection.set_inheritable(False)
connection.setblocking(True)
"""
"""The lines with which a program of ``start_child`` gets ``connection``, its socket. They need no fedbus."""
HAS_CPU_TIMER = True
"""Whether ``set_cpu_timer`` works. If not, the parent has to watch its child's processor time."""
KILL_SIGNAL = signal.SIGKILL
"""The signal with which ``os.kill`` ends a process at once."""
VENV_PYTHON = ".venv/bin/python"
"""The interpreter of a virtual environment, as an example for messages."""
_STOP_SIGNALS = (signal.SIGTERM, signal.SIGINT)
_held_locks: set[int] = set()
_AT_FDCWD = -100
_EXCHANGE = 2
"""``RENAME_EXCHANGE`` of Linux, and ``RENAME_SWAP`` of macOS."""


def create_file(path: Path, mode: int) -> int:
    """Create a new file with these permissions, and return a descriptor for writing bytes."""
    return os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)


def open_to_append(path: str, flags: int) -> int:
    """Open a log to which several processes append, each write as a whole. This is an ``opener`` for ``open``."""
    return os.open(path, flags, 0o666)


def create_private_folder(path: Path) -> None:
    """Create a folder that only this account can open, unless it exists. Missing parents get the usual permissions."""
    path.mkdir(mode=0o700, parents=True, exist_ok=True)


def make_private(path: Path) -> None:
    """Keep other accounts out of an existing folder or file."""
    mode = stat.S_IMODE(path.stat().st_mode)
    of_others = stat.S_IRWXG | stat.S_IRWXO
    if mode & of_others:
        path.chmod(mode & ~of_others)


def is_own_folder(path: Path) -> bool:
    """Return whether an entry of the temporary folder is a folder of this account, and not a link."""
    status = path.lstat()
    return stat.S_ISDIR(status.st_mode) and status.st_uid == os.getuid()


def is_valid_name(name: str) -> bool:
    """Return whether a file can have this name, which is one part of a path."""
    return "\0" not in name


def when_free[T](action: Callable[[], T]) -> T:
    """Read, replace or delete a file that another process may have open for a moment, and return the result."""
    return action()


def exchange_folders(first: Path, second: Path) -> None:
    """Swap two folders in one step. Raise OSError where that is impossible, as on NFS or with a mount point."""
    # Imported here, because every command loads this module.
    import ctypes

    libc = ctypes.CDLL(None, use_errno=True)
    if hasattr(libc, "renameat2"):
        status = libc.renameat2(_AT_FDCWD, bytes(first), _AT_FDCWD, bytes(second), _EXCHANGE)
    elif hasattr(libc, "renamex_np"):
        status = libc.renamex_np(bytes(first), bytes(second), _EXCHANGE)
    else:
        raise OSError(errno.ENOSYS, os.strerror(errno.ENOSYS))
    if status:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), str(second))


def on_too_large_file(note: Callable[[int], object]) -> None:
    """Call ``note`` with the limit in bytes whenever ``ulimit -f`` refuses a write. Only the main thread may ask."""
    limit, _ = resource.getrlimit(resource.RLIMIT_FSIZE)
    if limit != resource.RLIM_INFINITY:
        signal.signal(signal.SIGXFSZ, lambda *_: note(limit))


def sync_folder(folder: Path) -> None:
    """Write a folder's entries to the disk, so that a power failure cannot undo a rename or a deletion."""
    handle = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(handle)
    finally:
        os.close(handle)


@contextmanager
def locked_folder(folder: Path, *, required: bool = False) -> Iterator[bool]:
    """Try to lock a folder for the block, and yield whether that worked. The lock also ends with a killed process.

    Raises:
        OSError: the folder is missing or a link, or the lock is ``required`` on a file system without locks. By
            default, every process gets the lock there.
    """
    handle = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    try:
        yield try_lock(handle, required=required)
    finally:
        os.close(handle)


@contextmanager
def locked_file(path: Path) -> Iterator[bool]:
    """Do as ``locked_folder`` does for a file. Other processes can still read and write it."""
    # NFS locks only files that are open for writing.
    with path.open("ab") as file:
        yield try_lock(file.fileno())


@contextmanager
def lock_file(path: Path) -> Iterator[bool]:
    """Do as ``locked_file`` does with a file that is only a lock. It is created for the block, and removed after it."""
    while True:
        with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW, 0o666), "wb") as file:
            if not try_lock(file.fileno()):
                yield False
                return
            # The last holder may have removed the file since it was opened.
            if not _has_name(file.fileno(), path):
                continue
            _held_locks.add(file.fileno())
            try:
                yield True
            finally:
                _held_locks.discard(file.fileno())
                if _has_name(file.fileno(), path):
                    with suppress(OSError):
                        path.unlink()
            return


def _drop_held_locks() -> None:
    """Keep a forked worker, which can outlive its killed parent, from holding the locks of ``lock_file``."""
    while _held_locks:
        # The descriptor stays open, because the fork also ends the block as soon as it frees its copy.
        with open(os.devnull, "wb") as nothing:
            os.dup2(nothing.fileno(), _held_locks.pop(), inheritable=False)


os.register_at_fork(after_in_child=_drop_held_locks)


def _has_name(descriptor: int, path: Path) -> bool:
    try:
        return os.path.samestat(os.fstat(descriptor), path.lstat())
    except FileNotFoundError:
        return False


def start_child(
    stack: ExitStack,
    command: Sequence[str],
    *,
    output: int | IO[bytes],
    environment: Mapping[str, str],
    has_workers: bool = False,
) -> tuple[subprocess.Popen[bytes], socket.socket]:
    """Start a Python process that is killed when ``stack`` closes, or when this process ends in any way.

    Returns the process, and a socket to it, which ``stack`` closes too.

    Args:
        command: runs a program that contains ``CONNECT_TO_PARENT``.
        output: gets all that the child prints.
        has_workers: also kill the processes that the child starts. Without it, the child calls ``prepare_child``.
    """
    group = _guarded_group(stack) if has_workers else None
    parent_end, child_end = socket.socketpair()
    stack.enter_context(parent_end)
    with child_end:
        child = subprocess.Popen(
            [*command, str(child_end.fileno())],
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            env=environment,
            pass_fds=[child_end.fileno()],
            process_group=group,
        )
    # The stack calls these in reverse: it kills the group and the child, and then reaps the child.
    stack.callback(child.wait)
    stack.callback(child.kill)
    if group is not None:
        stack.callback(os.killpg, group, signal.SIGKILL)
    return child, parent_end


def _guarded_group(stack: ExitStack) -> int:
    """Return the id of a new process group that ends with this process.

    The guard is a shell that waits on a pipe. When this process ends in any way, the pipe closes, and the guard kills
    its group. Unlike ``die_with_parent``, that does not depend on the life of the calling thread.
    """
    guard = subprocess.Popen(["/bin/sh", "-c", "read _; kill -s KILL 0"], stdin=subprocess.PIPE, process_group=0)
    return stack.enter_context(guard).pid


def prepare_child() -> None:
    """Make this process end with its parent, and leave no dump of its memory if it crashes."""
    die_with_parent()
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    # The parent may ignore the signal of ``set_cpu_timer``, and a child inherits that.
    signal.signal(signal.SIGPROF, signal.SIG_DFL)


def set_cpu_timer(seconds: float) -> None:
    """End this process after this much further processor time, even inside a library's machine code. 0 means never.

    That also ends a busy orphan on macOS, where ``die_with_parent`` does nothing.
    """
    signal.setitimer(signal.ITIMER_PROF, seconds)


def ended_by_cpu_timer(status: int) -> bool:
    """Return whether this is the exit status of a child that ``set_cpu_timer`` has ended."""
    return status == -signal.SIGPROF


def crash_of(status: int) -> str | None:
    """Return the system's name for the crash behind a child's exit status, or None if the child has ended itself."""
    return signal.strsignal(-status) if status < 0 else None


@contextmanager
def handling_stop_signals(loop: AbstractEventLoop, handle: Callable[[], None]) -> Iterator[None]:
    """Call ``handle`` in the event loop on Ctrl-C, and when the system asks this process to stop."""
    for number in _STOP_SIGNALS:
        loop.add_signal_handler(number, handle)
    try:
        yield
    finally:
        for number in _STOP_SIGNALS:
            loop.remove_signal_handler(number)


def trim_heap() -> None:
    """Give the C library's freed memory back to the system. Only glibc needs that, and has the function."""
    # Imported here, because every command loads this module.
    import ctypes

    if trim := getattr(ctypes.CDLL(None), "malloc_trim", None):
        trim(0)


def account_id() -> str:
    """Return the system's identifier for the account that runs this process."""
    return str(os.getuid())


def prepare_output() -> None:
    """Make a command's output and log look the same on every system. Only Windows has something to do."""


def shell_word(word: str) -> str:
    """Return an argument as a user types it in the system's shell."""
    return shlex.quote(word)


def shell_line(words: Iterable[str]) -> str:
    """Return a command as a user types it in the system's shell."""
    return shlex.join(words)


def system_tls_context() -> SSLContext:
    """Return TLS settings for a client that trusts the authorities of the system."""
    # Imported here, because every command loads this module.
    import platform
    import ssl

    paths = ssl.get_default_verify_paths()
    is_chosen = paths.openssl_cafile_env in os.environ or paths.openssl_capath_env in os.environ
    has_authorities = is_chosen or paths.cafile or paths.capath
    if platform.system() == "Darwin" and not has_authorities:
        # python.org's Python trusts nobody until its "Install Certificates.command" has linked certifi's list.
        import certifi

        return ssl.create_default_context(cafile=certifi.where())
    return ssl.create_default_context()
