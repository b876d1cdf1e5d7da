"""Chromium counts as usable only if it starts. Otherwise the error tells the user what to do."""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from fedbus.system import chromium
from fedbus.system.chromium import (
    FLAGS,
    ChromiumMissingError,
    ChromiumUnusableError,
    browser_environment,
    check_clients,
    find_chromium,
    network_flags,
    start_problem,
)
from fedbus.system.client_mix import ClientMix
from fedbus.system.local_clients import cache_environment
from tests.conftest import wait_for

SNAP = "echo 'This command needs the chromium snap.'; echo 'Install it with: snap install chromium'"
SANDBOX = "echo '[1:2:1221/042549.96:ERROR:zygote_host_impl_linux.cc:130] No usable sandbox! If this is' >&2; exit 1"


@pytest.fixture(autouse=True)
def forget() -> None:
    start_problem.cache_clear()


def fake_browser(folder: Path, script: str, name: str = "chromium") -> Path:
    path = folder / name
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(0o755)
    return path


def is_in_use(path: Path) -> bool:
    """Return whether a process has this path in its command line."""
    for command_line in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            if os.fsencode(path) in command_line.read_bytes():
                return True
    return False


@pytest.mark.parametrize(
    ("script", "problem", "advice"),
    [
        (SNAP, 'does not start and prints "Install it with: snap install chromium"', "install it again"),
        (SANDBOX, "finds no usable sandbox", "apt-get install -y chromium-sandbox"),
        ("exit 3", "ended with code 3 and no message", "install it again"),
    ],
)
def test_a_browser_that_does_not_start_is_reported_with_a_hint(
    script: str, problem: str, advice: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program = fake_browser(tmp_path, script)
    monkeypatch.setenv("FEDBUS_CHROMIUM", str(program))
    with pytest.raises(ChromiumUnusableError) as caught:
        find_chromium()
    assert caught.value.message == f"{program} {problem}"
    assert advice in caught.value.hint
    assert "--clients native:2" in caught.value.hint


async def test_a_browser_that_hangs_is_killed_with_its_child_processes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(chromium, "START_S", 0.5)
    program = fake_browser(tmp_path, 'tail -f "$0" & tail -f "$0"')
    assert start_problem(program, ()) == "loaded no page within 0.5 s"
    await wait_for(lambda: not is_in_use(program))


# `make check` also runs on machines without a browser.
needs_chromium = pytest.mark.skipif(not shutil.which("chromium"), reason="needs Debian's package chromium")


@needs_chromium
def test_the_next_browser_on_path_is_used_if_the_first_does_not_start(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    real = shutil.which("chromium")
    (tmp_path / "google-chrome").symlink_to(real)
    fake_browser(tmp_path, SNAP, "chromium-browser")
    shell = [str(Path(found).parent) for name in ("sh", "dirname") if (found := shutil.which(name))]
    monkeypatch.setenv("PATH", os.pathsep.join([str(tmp_path), *shell]))
    fake_browser(tmp_path, SNAP)
    assert find_chromium() == tmp_path / "google-chrome"


def test_only_browser_clients_need_a_browser(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("FEDBUS_CHROMIUM", "/nowhere")
    check_clients(ClientMix(native=2))
    with pytest.raises(ChromiumMissingError):
        find_chromium()


def test_native_clients_keep_their_cache_in_the_store_if_the_user_has_no_cache_folder(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("XDG_CACHE_HOME", raising=False)
    monkeypatch.setenv("HOME", str(tmp_path))
    assert cache_environment(tmp_path / "store") == {}
    # Tests may run as root, which can write to any folder, but cannot create one below a file.
    (tmp_path / "file").touch()
    monkeypatch.setenv("HOME", str(tmp_path / "file"))
    assert cache_environment(tmp_path / "store") == {"XDG_CACHE_HOME": str(tmp_path / "store" / "cache")}


class RecordingHandler(BaseHTTPRequestHandler):
    """Records requests, and answers with a page that loads an image from another address of this machine."""

    def do_GET(self) -> None:
        self.server.requests.append(self.path)
        page = f"<html><img src='http://127.0.0.2:{self.server.server_port}/'></html>".encode()
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()
        self.wfile.write(page)

    def log_message(self, *_: object) -> None:
        """Print nothing."""


@contextlib.contextmanager
def recording_server(host: str, port: int = 0) -> Iterator[ThreadingHTTPServer]:
    server = ThreadingHTTPServer((host, port), RecordingHandler)
    server.requests = []
    thread = threading.Thread(target=server.serve_forever)
    thread.start()
    try:
        yield server
    finally:
        server.shutdown()
        thread.join()
        server.server_close()


def test_chromium_uses_no_proxy_even_on_the_machine_of_a_remote_gateway() -> None:
    assert "--no-proxy-server" in network_flags("https://fl.example")


@needs_chromium
def test_chromium_connects_only_to_the_gateway(tmp_path: Path) -> None:
    with recording_server("127.0.0.1") as gateway, recording_server("127.0.0.2", gateway.server_port) as other:
        url = f"http://127.0.0.1:{gateway.server_port}"
        for flags, reached in ((network_flags(url), []), ((), ["/"])):
            argv = (str(find_chromium()), *FLAGS, *flags, "--no-sandbox", f"--user-data-dir={tmp_path}", "--dump-dom")
            # Separate folders prevent a running browser of the user from opening the page instead.
            environment = {**os.environ, **browser_environment(tmp_path)}
            done = subprocess.run((*argv, url), env=environment, capture_output=True, check=True)
            assert b"<img" in done.stdout
            assert other.requests == reached
        assert "/" in gateway.requests
