"""Ctrl-C in commands that start processes."""

from __future__ import annotations

import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from fedbus.cli.shared.interruption import Interruption
from tests.support.small_data import few_held_out

INTERRUPTED_FORK = """
import os, signal, sys
signals = [signal.SIGINT]
os.register_at_fork(after_in_parent=lambda: signals and signal.raise_signal(signals.pop()))
from fedbus.cli.main import main
sys.argv = ["fedbus", "{command}", *sys.argv[1:]]
main()
"""
"""A command that gets Ctrl-C while it starts a process. Python ignores exceptions that are raised at that moment."""


@pytest.fixture(autouse=True)
def _python_handles_ctrl_c() -> Iterator[None]:
    """Install Python's handler. It is missing if the tests run in the background of a shell."""
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    yield
    signal.signal(signal.SIGINT, before)


@pytest.mark.parametrize(
    ("command", "arguments"),
    [("sweep", ["a.toml"]), ("compare", ["a.toml", "a.toml", "--seeds", "500"])],
    ids=["sweep", "compare"],
)
@pytest.mark.in_ci("sweep")
def test_ctrl_c_during_a_fork_ends_the_command(command: str, arguments: list[str], tmp_path: Path):
    settings = f"users = 2\nimages_per_user = 3\nrounds = 1\nsources.held_out = '{few_held_out()}'\n"
    (tmp_path / "a.toml").write_text(f"{settings}seeds = 500\n" if command == "sweep" else settings)
    program = [sys.executable, "-c", INTERRUPTED_FORK.format(command=command), *arguments, "--workers", "1"]
    ended = subprocess.run(program, cwd=tmp_path, capture_output=True, text=True, timeout=60, check=False)
    assert ended.returncode == 130, ended.stderr
    assert "interrupted; the same command simulates the other" in ended.stderr
    assert "Exception ignored" not in ended.stderr


def test_the_second_ctrl_c_raises_an_exception():
    with Interruption() as interruption:
        assert not interruption.is_noted()
        signal.raise_signal(signal.SIGINT)
        assert interruption.is_noted()
        with pytest.raises(KeyboardInterrupt):
            signal.raise_signal(signal.SIGINT)


def test_the_earlier_handler_returns_after_the_block():
    with Interruption():
        pass
    with pytest.raises(KeyboardInterrupt):
        signal.raise_signal(signal.SIGINT)


def test_other_threads_and_handlers_are_left_alone():
    handlers = []

    def enter() -> None:
        with Interruption():
            handlers.append(signal.getsignal(signal.SIGINT))

    thread = threading.Thread(target=enter)
    thread.start()
    thread.join()
    before = signal.signal(signal.SIGINT, signal.SIG_IGN)
    try:
        enter()
    finally:
        signal.signal(signal.SIGINT, before)
    assert handlers == [signal.default_int_handler, signal.SIG_IGN]
