"""Call the functions of Windows that neither Python nor psutil offers, through pywin32. Each failure raises OSError.

pywin32 closes a handle when nothing refers to its object any more.
"""

from __future__ import annotations

import functools
import msvcrt
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

import pywintypes
import win32api
import win32con
import win32file
import win32job
import win32security

if TYPE_CHECKING:
    from _win32typing import PySECURITY_ATTRIBUTES, PySECURITY_DESCRIPTOR

assert sys.platform == "win32"


@contextmanager
def _raising_os_errors(path: Path | None = None) -> Iterator[None]:
    """Turn pywin32's error into an OSError. Python chooses the subclass, such as PermissionError, by Windows' code."""
    try:
        yield
    except pywintypes.error as error:
        filename = None if path is None else str(path)
        raise OSError(None, error.strerror, filename, error.winerror) from error


@functools.cache
def account_sid() -> str:
    """Return the security identifier of the account that runs this process, such as S-1-5-19."""
    with _raising_os_errors():
        token = win32security.OpenProcessToken(win32api.GetCurrentProcess(), win32security.TOKEN_QUERY)
        sid, _ = win32security.GetTokenInformation(token, win32security.TokenUser)
        return win32security.ConvertSidToStringSid(sid)


def _private_descriptor() -> PySECURITY_DESCRIPTOR:
    """Return permissions for only this account, the system (SY) and the administrators (BA)."""
    # Each entry allows (A) full access (FA), also to new files (OI) and folders (CI) below. P inherits no others.
    entries = "".join(f"(A;OICI;FA;;;{account})" for account in (account_sid(), "SY", "BA"))
    convert = win32security.ConvertStringSecurityDescriptorToSecurityDescriptor
    return convert(f"D:P{entries}", win32security.SDDL_REVISION_1)


def _private_attributes() -> PySECURITY_ATTRIBUTES:
    attributes = win32security.SECURITY_ATTRIBUTES()
    attributes.SECURITY_DESCRIPTOR = _private_descriptor()
    # pywin32's default would let child processes inherit the open file.
    attributes.bInheritHandle = False
    return attributes


def open_file(
    path: Path, access: int, disposition: int, *, flags: int = 0, is_shared: bool = True, is_private: bool = False
) -> int:
    """Open a file with CreateFile, and return a descriptor that does not translate line ends."""
    sharing = win32con.FILE_SHARE_READ | win32con.FILE_SHARE_WRITE if is_shared else 0
    with _raising_os_errors(path):
        attributes = _private_attributes() if is_private else None
        handle = win32file.CreateFile(str(path), access, sharing, attributes, disposition, flags, None)
    descriptor = msvcrt.open_osfhandle(int(handle), os.O_NOINHERIT)
    # The descriptor owns the handle now.
    handle.Detach()
    return descriptor


def flush_folder(path: Path) -> None:
    """Write a folder's entries to the disk."""
    flags = win32con.FILE_FLAG_BACKUP_SEMANTICS
    descriptor = open_file(path, win32con.GENERIC_WRITE, win32con.OPEN_EXISTING, flags=flags)
    try:
        with _raising_os_errors(path):
            win32file.FlushFileBuffers(msvcrt.get_osfhandle(descriptor))
    finally:
        os.close(descriptor)


def create_private_folder(path: Path) -> None:
    """Create a folder that has private permissions from the start."""
    with _raising_os_errors(path):
        win32file.CreateDirectoryW(str(path), _private_attributes())


def make_private(path: Path) -> None:
    """Replace the permissions of a file or folder with private ones."""
    with _raising_os_errors(path):
        win32security.SetFileSecurity(str(path), win32security.DACL_SECURITY_INFORMATION, _private_descriptor())


class Job:
    """A group of processes that Windows kills on ``close``, or when this process ends. A crash opens no dialog."""

    def __init__(self) -> None:
        kind = win32job.JobObjectExtendedLimitInformation
        flags = win32job.JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE | win32job.JOB_OBJECT_LIMIT_DIE_ON_UNHANDLED_EXCEPTION
        with _raising_os_errors():
            # An empty name always gives a new job. The stubs wrongly say that the function returns nothing.
            self._handle: int = win32job.CreateJobObject(None, "")  # type: ignore[assignment, func-returns-value]
            limits = win32job.QueryInformationJobObject(self._handle, kind)
            limits["BasicLimitInformation"]["LimitFlags"] = flags
            win32job.SetInformationJobObject(self._handle, kind, limits)

    def add(self, pid: int) -> None:
        """Add a process, and with it all that it starts from now on."""
        with _raising_os_errors():
            process = win32api.OpenProcess(win32con.PROCESS_SET_QUOTA | win32con.PROCESS_TERMINATE, False, pid)
            win32job.AssignProcessToJobObject(self._handle, process)

    def close(self) -> None:
        """Kill the processes, without waiting for their end."""
        with _raising_os_errors():
            win32api.CloseHandle(self._handle)
