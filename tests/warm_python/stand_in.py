"""Let a fork of the warm server run this Python's program, and end as that fork ends.

Python runs this file while it starts. ``server.py`` describes the messages.
"""

import contextlib
import json
import os
import signal
import socket
import sys

FORWARDED = (signal.SIGHUP, signal.SIGINT, signal.SIGTERM)
KNOWN_FLAGS = ("-P", "-u")


def open_descriptors() -> list[int]:
    listed = [int(name) for name in os.listdir("/proc/self/fd")]
    # The list also has the descriptor through which it was read.
    return [number for number in listed if os.path.lexists(f"/proc/self/fd/{number}")]


def run_elsewhere(flags: list[str], program: list[str]) -> int:
    """Return the exit code of the program, which is negative if a signal has ended it."""
    descriptors = open_descriptors()
    request = {"flags": flags, "program": program, "variables": dict(os.environ), "folder": os.getcwd()}
    server = socket.socket(socket.AF_UNIX)
    server.connect(os.environ["WARM_PYTHON"])
    socket.send_fds(server, [b"\0"], descriptors)
    server.sendall(json.dumps(request | {"descriptors": descriptors}).encode() + b"\n")
    for number in FORWARDED:
        signal.signal(number, lambda received, _: server.send(bytes([received])))
    # The other end of a pipe must notice when the program closes it.
    for descriptor in descriptors:
        os.close(descriptor)
    with server.makefile("rb") as answers:
        _process_id, code = answers.readline(), answers.readline()
    return int(code or 1)


def main() -> None:
    flags, program = [], sys.orig_argv[1:]
    while program and program[0] in KNOWN_FLAGS:
        flags.append(program.pop(0))
    if not program or (program[0].startswith("-") and program[0] not in ("-c", "-m")):
        # Other options change the interpreter, so this Python runs the program itself.
        return
    code = run_elsewhere(flags, program)
    if code < 0:
        # The action of SIGKILL cannot be set.
        with contextlib.suppress(OSError):
            signal.signal(-code, signal.SIG_DFL)
        os.kill(os.getpid(), -code)
    os._exit(code)


if __name__ == "__main__":
    main()
