"""Run engines of the browser client, and other libraries to compare them with, in a headless Chromium.

Each engine or library is a *contender*. A *case* is a model with the work that is measured, and its folder contains
the artifacts and the data.
"""

from __future__ import annotations

import os
import subprocess
import tempfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from playwright.sync_api import Error, Page, sync_playwright

from benchmarks import needs
from benchmarks.steps.cases import Work
from benchmarks.steps.contenders import CheckedSteps
from fedbus.system.chromium import FLAGS, WIDE_VECTORS

TAB = Path(__file__).parent / "tab"
_CLIENT = Path(__file__).parents[2] / "browser_client"
PROGRAMS = _CLIENT / "node_modules" / ".bin"
_CASES = "cases"
_WEBGPU = ("--enable-unsafe-webgpu", "--enable-features=Vulkan")
GPU = {
    "none": ("--disable-gpu",),
    "card": _WEBGPU,
    "software": (*_WEBGPU, "--enable-unsafe-swiftshader", "--use-webgpu-adapter=swiftshader"),
}
"""Chromium's flags for each value of `--gpu`. SwiftShader emulates a GPU on the CPU."""


def _modules(folder: Path) -> tuple[str, ...]:
    return tuple(sorted(module.stem.replace("_", "-") for module in folder.glob("*.ts")))


ENGINES = tuple(name for name in _modules(_CLIENT / "src" / "training" / "engines") if name.startswith("ort-"))
"""Engines of the browser client for any model, named after their modules."""
PEERS = _modules(TAB / "peers")
"""Other libraries with which the engines are compared, named after their modules."""


class UnsupportedCaseError(Exception):
    """A contender cannot train a case. The message is the contender's own."""


class BrowserContender:
    """An engine or library in a web worker of the page. Raises UnsupportedCaseError when it cannot train the case."""

    def __init__(self, page: Page, work: Work, name: str, threads: int) -> None:
        self._page = page
        self._name = f"{name}:{threads}"
        self._send({"do": "open", "engine": name, "threads": threads, "folder": f"{_CASES}/{work.folder.name}"})

    def check(self) -> CheckedSteps:
        """Take the steps that are compared with torch."""
        return CheckedSteps(**self._send({"do": "check"}))

    def turn(self, milliseconds: float) -> list[float]:
        """Repeat the measured work for at least this long. Return the milliseconds of each repetition."""
        times: list[float] = self._send({"do": "turn", "milliseconds": milliseconds})
        return times

    def _send(self, command: dict[str, Any]) -> Any:
        try:
            return self._page.evaluate("([name, command]) => window.send(name, command)", [self._name, command])
        except Error as error:
            message = error.message.removeprefix("Page.evaluate: Error: ").partition("\n")[0]
            raise UnsupportedCaseError(message) from error


class _Handler(SimpleHTTPRequestHandler):
    def end_headers(self) -> None:
        # Browsers allow threads in WebAssembly only on cross-origin isolated pages.
        self.send_header("Cross-Origin-Opener-Policy", "same-origin")
        self.send_header("Cross-Origin-Embedder-Policy", "require-corp")
        super().end_headers()

    def log_message(self, *_: object) -> None:
        """Log nothing, so that only the results are printed."""


@contextmanager
def tab(cases: Path, *, gpu: str = "none", source: Path = TAB, wide_vectors: bool = False) -> Iterator[Page]:
    """Open a page that can run contenders on the case folders in `cases`. `gpu` is a key of `GPU`.

    `source` is the folder of the page. `wide_vectors` sets the flag that only the demo's Chromium has.
    """
    cases.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="fedbus-bench-") as folder, sync_playwright() as playwright:
        site = Path(folder)
        # Vite's default loader bundles the configuration and then does not find its imports.
        options = ["--config", "vite.config.ts", "--configLoader", "runner", "--outDir", folder, "--logLevel", "error"]
        done = subprocess.run(
            [PROGRAMS / "vite", "build", *options], cwd=source, capture_output=True, text=True, check=False
        )
        if done.returncode:
            raise RuntimeError(f"the page cannot be built:\n{done.stdout}{done.stderr}")
        (site / _CASES).symlink_to(cases.absolute())
        server = ThreadingHTTPServer(("127.0.0.1", 0), partial(_Handler, directory=folder))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        left_out = ("--disable-gpu", *(() if wide_vectors else (WIDE_VECTORS,)))
        flags = [*(flag for flag in FLAGS if flag not in left_out), *GPU[gpu]]
        browser = playwright.chromium.launch(
            executable_path=needs.chromium(), args=flags, chromium_sandbox=os.geteuid() != 0
        )
        try:
            page = browser.new_page()
            page.goto(f"http://127.0.0.1:{server.server_port}/")
            yield page
        finally:
            browser.close()
            server.shutdown()
            server.server_close()
