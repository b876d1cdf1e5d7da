"""Offer all that a site or a helper does differently on Windows, under the same names as on Linux and macOS.

``posix.py`` documents each name, and ``windows.py`` says how its version differs. No other code of a site or a helper
may use a function that only one system has. The server's code may use POSIX directly: it forks and passes descriptors
between processes, so on Windows it needs WSL 2.
"""

from __future__ import annotations

import sys

if sys.platform == "win32":
    from fedbus.bus.process.systems import windows as _system
else:
    from fedbus.bus.process.systems import posix as _system

IS_WINDOWS = sys.platform == "win32"

# Files
create_file = _system.create_file
create_private_folder = _system.create_private_folder
exchange_folders = _system.exchange_folders
is_own_folder = _system.is_own_folder
is_valid_name = _system.is_valid_name
lock_file = _system.lock_file
locked_file = _system.locked_file
locked_folder = _system.locked_folder
make_private = _system.make_private
on_too_large_file = _system.on_too_large_file
open_to_append = _system.open_to_append
sync_folder = _system.sync_folder
when_free = _system.when_free

# Processes
CONNECT_TO_PARENT = _system.CONNECT_TO_PARENT
HAS_CPU_TIMER = _system.HAS_CPU_TIMER
KILL_SIGNAL = _system.KILL_SIGNAL
VENV_PYTHON = _system.VENV_PYTHON
crash_of = _system.crash_of
ended_by_cpu_timer = _system.ended_by_cpu_timer
handling_stop_signals = _system.handling_stop_signals
prepare_child = _system.prepare_child
set_cpu_timer = _system.set_cpu_timer
start_child = _system.start_child
trim_heap = _system.trim_heap

# The account, the terminal and the network
account_id = _system.account_id
prepare_output = _system.prepare_output
shell_line = _system.shell_line
shell_word = _system.shell_word
system_tls_context = _system.system_tls_context
