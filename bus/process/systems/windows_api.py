"""Call the few functions of Windows that neither Python nor psutil offers. Each failure raises OSError.

Constants and structures have the names that Microsoft's reference gives them.
"""

from __future__ import annotations

import ctypes
import functools
import msvcrt
import os
import sys
from ctypes.wintypes import BOOL, DWORD, HANDLE, LARGE_INTEGER, LPVOID, LPWSTR
from pathlib import Path

assert sys.platform == "win32"

GENERIC_READ = 0x8000_0000
GENERIC_WRITE = 0x4000_0000
FILE_APPEND_DATA = 0x4
CREATE_NEW = 1
OPEN_EXISTING = 3
OPEN_ALWAYS = 4
FILE_FLAG_BACKUP_SEMANTICS = 0x0200_0000
FILE_FLAG_DELETE_ON_CLOSE = 0x0400_0000
CREATE_SUSPENDED = 0x4
ERROR_INVALID_FUNCTION = 1
ERROR_SHARING_VIOLATION = 32
ERROR_NOT_SUPPORTED = 50

_FILE_SHARE_READ = 0x1
_FILE_SHARE_WRITE = 0x2
_INVALID_HANDLE_VALUE = HANDLE(-1).value
_CURRENT_PROCESS_TOKEN = HANDLE(-4)
_TOKEN_USER = 1
_TOKEN_USER_MAX_SIZE = 84
_SDDL_REVISION_1 = 1
_DACL_SECURITY_INFORMATION = 0x4
_PROCESS_TERMINATE = 0x1
_PROCESS_SET_QUOTA = 0x100
_JOB_OBJECT_EXTENDED_LIMIT_INFORMATION = 9
_JOB_OBJECT_LIMIT_DIE_ON_UNHANDLED_EXCEPTION = 0x400
_JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE = 0x2000

_kernel = ctypes.WinDLL("kernel32", use_last_error=True)
_security = ctypes.WinDLL("advapi32", use_last_error=True)
_kernel.CreateFileW.restype = HANDLE
_kernel.CreateJobObjectW.restype = HANDLE
_kernel.OpenProcess.restype = HANDLE


class _SecurityAttributes(ctypes.Structure):
    _fields_ = (("nLength", DWORD), ("lpSecurityDescriptor", LPVOID), ("bInheritHandle", BOOL))


class _ExtendedLimitInformation(ctypes.Structure):
    _fields_ = (
        ("UserTimeLimits", LARGE_INTEGER * 2),
        ("LimitFlags", DWORD),
        ("WorkingSetSizes", ctypes.c_size_t * 2),
        ("ActiveProcessLimit", DWORD),
        ("Affinity", ctypes.c_size_t),
        ("PriorityClass", DWORD),
        ("SchedulingClass", DWORD),
        ("IoInfo", ctypes.c_ulonglong * 6),
        ("MemoryLimitsAndPeaks", ctypes.c_size_t * 4),
    )


def _check(has_succeeded: object, path: Path | None = None) -> None:
    """Raise the error of the latest call, unless it has succeeded."""
    if not has_succeeded:
        error = ctypes.WinError(ctypes.get_last_error())
        if path is not None:
            error.filename = str(path)
        raise error


@functools.cache
def account_sid() -> str:
    """Return the security identifier of the account that runs this process, such as S-1-5-19."""
    user = ctypes.create_string_buffer(_TOKEN_USER_MAX_SIZE)
    _check(_security.GetTokenInformation(_CURRENT_PROCESS_TOKEN, _TOKEN_USER, user, len(user), ctypes.byref(DWORD())))
    # The answer begins with a pointer to the identifier.
    text = LPWSTR()
    _check(_security.ConvertSidToStringSidW(LPVOID.from_buffer(user), ctypes.byref(text)))
    return str(text.value)


@functools.cache
def _private_descriptor() -> LPVOID:
    """Return permissions for only this account, the system (SY) and the administrators (BA)."""
    # Each entry allows (A) full access (FA), also to new files (OI) and folders (CI) below. P inherits no others.
    entries = "".join(f"(A;OICI;FA;;;{account})" for account in (account_sid(), "SY", "BA"))
    descriptor = LPVOID()
    convert = _security.ConvertStringSecurityDescriptorToSecurityDescriptorW
    _check(convert(f"D:P{entries}", _SDDL_REVISION_1, ctypes.byref(descriptor), None))
    return descriptor


def _private_attributes() -> object:
    return ctypes.byref(_SecurityAttributes(ctypes.sizeof(_SecurityAttributes), _private_descriptor(), False))


def open_file(
    path: Path, access: int, disposition: int, *, flags: int = 0, is_shared: bool = True, is_private: bool = False
) -> int:
    """Open a file with CreateFile, and return a descriptor that does not translate line ends."""
    sharing = _FILE_SHARE_READ | _FILE_SHARE_WRITE if is_shared else 0
    attributes = _private_attributes() if is_private else None
    handle = _kernel.CreateFileW(str(path), DWORD(access), sharing, attributes, disposition, DWORD(flags), None)
    _check(handle != _INVALID_HANDLE_VALUE, path)
    return msvcrt.open_osfhandle(handle, os.O_NOINHERIT)


def flush_folder(path: Path) -> None:
    """Write a folder's entries to the disk."""
    descriptor = open_file(path, GENERIC_WRITE, OPEN_EXISTING, flags=FILE_FLAG_BACKUP_SEMANTICS)
    try:
        _check(_kernel.FlushFileBuffers(HANDLE(msvcrt.get_osfhandle(descriptor))), path)
    finally:
        os.close(descriptor)


def create_private_folder(path: Path) -> None:
    """Create a folder that has private permissions from the start."""
    _check(_kernel.CreateDirectoryW(str(path), _private_attributes()), path)


def make_private(path: Path) -> None:
    """Replace the permissions of a file or folder with private ones."""
    _check(_security.SetFileSecurityW(str(path), _DACL_SECURITY_INFORMATION, _private_descriptor()), path)


class Job:
    """A group of processes that Windows kills on ``close``, or when this process ends. A crash opens no dialog."""

    def __init__(self) -> None:
        self._handle = HANDLE(_kernel.CreateJobObjectW(None, None))
        _check(self._handle)
        limits = _ExtendedLimitInformation()
        limits.LimitFlags = _JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE | _JOB_OBJECT_LIMIT_DIE_ON_UNHANDLED_EXCEPTION
        kind = _JOB_OBJECT_EXTENDED_LIMIT_INFORMATION
        _check(_kernel.SetInformationJobObject(self._handle, kind, ctypes.byref(limits), ctypes.sizeof(limits)))

    def add(self, pid: int) -> None:
        """Add a process, and with it all that it starts from now on."""
        process = HANDLE(_kernel.OpenProcess(_PROCESS_SET_QUOTA | _PROCESS_TERMINATE, False, pid))
        _check(process)
        try:
            _check(_kernel.AssignProcessToJobObject(self._handle, process))
        finally:
            _kernel.CloseHandle(process)

    def close(self) -> None:
        """Kill the processes, without waiting for their end."""
        _check(_kernel.CloseHandle(self._handle))
