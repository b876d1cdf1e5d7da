"""Checks that run in Windows' Python, which has no pytest. ``test_system.py`` starts each in an empty folder."""

from __future__ import annotations

import contextlib
import io
import os
import subprocess
import sys
import tarfile
from functools import partial
from importlib import import_module
from pathlib import Path
from unittest import TestCase, mock

import psutil

import fedbus
from fedbus.bus.process import systems
from fedbus.bus.process.files import remove_half_written, write_atomically
from fedbus.bus.process.folder_locks import FolderBusyError, claimed
from fedbus.bus.process.outputs import Output
from fedbus.bus.process.receipts import RECEIPT
from fedbus.bus.process.temporary_folders import remove_left_behind, temporary_folder

raises = TestCase().assertRaisesRegex
AT_SITES = {"helper", "site join", "site studies", "site approve", "site refuse", "site audit"}
FOR_OWNERS = {"data": "data labels review", "model": "model predict"}
"""A site has one command from each of these groups."""


def output_of(line: str) -> tuple[object, str]:
    from fedbus.cli.main import main

    sys.argv = ["fedbus", *line.split()]
    output = io.StringIO()
    with contextlib.redirect_stdout(output), contextlib.redirect_stderr(output), raises(SystemExit, "") as ended:
        main()
    return ended.exception.code, output.getvalue()


def check_each_command_works_or_names_wsl() -> None:
    from fedbus.cli import main
    from fedbus.cli.sites import site

    commands = {name for names in main.COMMANDS.values() for name in names} - {"site", *FOR_OWNERS}
    commands |= {f"site {name}" for names in site.COMMANDS.values() for name in names}
    for command in ("", "site", *AT_SITES, *FOR_OWNERS.values()):
        for option in ("--help", "--help-all"):
            code, text = output_of(f"{command} {option}")
            assert not code, text
    refused = [f"{command} {rest}" for command in commands - AT_SITES for rest in ("", "--help", "start -o x")]
    for line in (*refused, "site audit lyon", "dashboard", "model export x", "data prepare x", "data labels run x"):
        code, text = output_of(line)
        assert (code, text.count("\n"), "WSL 2" in text) == (1, 2, True), text


def check_each_python_name_works_or_names_wsl() -> None:
    for name in fedbus.__all__:
        if name in ("FedbusError", "RunConfig", "UserTask", "__version__", "events", "strategies"):
            getattr(fedbus, name)
        else:
            raises(fedbus.FedbusError, f"fedbus.{name} needs WSL 2", getattr, fedbus, name)
    raises(fedbus.FedbusError, "WSL 2", import_module, "fedbus.testing")


def check_a_file_is_replaced_with_exact_bytes_once_its_reader_closes_it() -> None:
    path = Path("file")
    path.touch()
    with path.open("rb") as reader:
        with mock.patch("fedbus.bus.process.systems.windows.BUSY_S", 0), raises(PermissionError, "file"):
            write_atomically(path, b"lost")
        with mock.patch("time.sleep", side_effect=lambda _: reader.close()):
            write_atomically(path, b"\n\r\n\x1a")
    assert path.read_bytes() == b"\n\r\n\x1a"


def check_failed_calls_raise_the_errors_of_python() -> None:
    from fedbus.bus.process.systems import windows_api

    path = Path("Łódź")
    path.touch()
    raises(FileExistsError, "Łódź", systems.create_file, path, 0o600)
    raises(FileExistsError, "Łódź", systems.create_private_folder, path)
    raises(FileNotFoundError, "missing", systems.sync_folder, Path("missing"))
    raises(FileNotFoundError, "missing", windows_api.make_private, Path("missing"))
    with contextlib.closing(windows_api.Job()) as job:
        raises(OSError, "WinError", job.add, 999999996)


def check_no_child_inherits_a_private_file() -> None:
    assert not os.get_inheritable(systems.create_file(Path("key"), 0o600))


def check_a_job_kills_only_its_own_processes() -> None:
    from fedbus.bus.process.systems.windows_api import Job

    jobs = [Job(), Job()]
    children = [subprocess.Popen("cmd", stdin=subprocess.PIPE) for _ in jobs]
    for job, child in zip(jobs, children, strict=True):
        job.add(child.pid)
    for job, child in zip(jobs, children, strict=True):
        assert child.poll() is None
        job.close()
        child.wait(60)


def check_a_locked_log_takes_the_lines_of_two_writers() -> None:
    path = Path("log")
    append = partial(open, path, "ab", buffering=0, opener=systems.open_to_append)
    with append() as first, systems.locked_file(path), append() as second:
        for writer in (first, second, first):
            writer.write(b"line\n")
        assert path.read_bytes() == b"line\n" * 3


def check_only_the_leftovers_of_ended_processes_are_removed() -> None:
    Path("fedbus-tmp-ended/inner").mkdir(parents=True)
    with mock.patch("tempfile.tempdir", os.getcwd()), temporary_folder("test") as folder:
        assert remove_left_behind() == 0
        assert folder.is_dir()
    assert not [*Path().glob("fedbus-tmp-*")]
    living = Path(f".a.{psutil.Process().ppid()}.tmp")
    living.touch()
    Path(".a.999999996.tmp").touch()
    remove_half_written(Path())
    assert [*Path().glob(".*.tmp")] == [living]


def check_a_result_is_replaced_whole_or_stays_while_a_program_has_it_open() -> None:
    models, out = Output("model"), Path("runs/model")
    with claimed(out):
        with raises(FolderBusyError, "model"), claimed(out):
            pass
        for content in (b"first", b"second"):
            models.write_all(out, {"a": content, "b": content})
    with claimed(out), (out / "a").open("rb"), raises(PermissionError, ""):
        models.write_all(out, {"a": b"third", "b": b"third"})
    assert {(out / name).read_bytes() for name in "ab"} == {b"second"}
    assert {path.name for path in Path("runs").rglob("*")} == {"model", "a", "b", RECEIPT}


def run_file(path: Path) -> None:
    exec(path.read_bytes())


def check_a_reader_has_limits() -> None:
    from fedbus.data.formats import child_process

    path = Path("reader.py")
    # For any process, Wine 8 reports the caller's processor time. So only tiny limits of time are reached soon.
    for program, limits, message in (
        ("while True: pass", {"CPU_S": 0.01}, "s of processor time"),
        ("held = b'x' * 10**8\nthreading.Event().wait()", {"MEMORY_BYTES": 10**7}, "MB of memory"),
        ("threading.Event().wait()", {"IDLE_S": 0.02}, "made no progress"),
        ("os._exit(0xC0000005 - 2**32)", {"CPU_S": 5}, r"crashed \(exception 0xC0000005\)"),
    ):
        path.write_text(f"import threading\n{program}")
        with mock.patch.multiple(child_process, **limits), raises(ChildProcessError, message):
            child_process.read_in_child(run_file, path, growth=0)


def check_an_archive_writes_only_files_in_its_folder() -> None:
    from fedbus.data.formats.archives import unpack
    from fedbus.data.formats.child_process import one_child

    folder = Path("unpacked")
    folder.mkdir()
    with one_child():
        for name in (r"..\outside", "a/file:stream", "a/nul.txt", "a/.. /b"):
            with tarfile.open("a.tar", "w") as archive:
                archive.addfile(tarfile.TarInfo(name))
            raises(fedbus.FedbusError, "does not allow", unpack, Path("a.tar"), folder)


def check_own_code_ends_with_its_workers() -> None:
    from fedbus.own_code.process import CodeProcess
    from fedbus.own_code.source import read_source

    Path("study.py").write_text(
        "import pathlib, subprocess, sys\n"
        "worker = subprocess.Popen([sys.executable, '-c', 'import time; time.sleep(600)'])\n"
        "pathlib.Path('worker').write_text(str(worker.pid))\n"
        "print('ε')\n"
        "def train(parameters, task): pass\n",
        "utf-8",
    )
    source = read_source("study.py")
    with contextlib.closing(CodeProcess(source, None)) as process:
        process.import_code()
        worker = psutil.Process(int(Path("worker").read_text()))
    worker.wait(60)
    raises(fedbus.FedbusError, "has no numpy", CodeProcess(source, Path(sys.base_prefix, "python.exe")).import_code)
    raises(fedbus.FedbusError, "ended .* with exit status", CodeProcess(source, Path("hostname.exe")).import_code)
    raises(fedbus.FedbusError, "cannot be started", CodeProcess, source, Path("missing.exe"))


def check_only_the_secret_admits_a_child() -> None:
    program = f"""
import os, socket
port, secret = os.environ["_FEDBUS_PARENT"].split()
stranger = socket.create_connection(("127.0.0.1", int(port)))
stranger.sendall(b"x" * len(secret))
{systems.CONNECT_TO_PARENT}
connection.sendall(b"child")
connection.recv(1)
"""
    with contextlib.ExitStack() as stack:
        _, connection = systems.start_child(stack, [sys.executable, "-c", program], output=2, environment=os.environ)
        assert connection.recv(5) == b"child"
    with contextlib.ExitStack() as stack, mock.patch("fedbus.bus.process.systems.windows.CONNECT_S", 0):
        start = partial(systems.start_child, stack, [sys.executable, "-V"], output=2, environment=os.environ)
        raises(ChildProcessError, "did not connect", start)


def check_commands_are_quoted_for_powershell() -> None:
    words = [r"C:\My Python\python.exe", "-o", r"C:\site", "@summary", "a,b", "it's $5"]
    assert systems.shell_line(words) == r"""& "C:\My Python\python.exe" -o C:\site "@summary" "a,b" 'it''s $5'"""
