"""Build the browser client's pages, serve them, and start Debian's Chromium."""

from __future__ import annotations

import asyncio
import contextlib
import shutil
import subprocess
from collections.abc import AsyncIterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import pytest
import pytest_asyncio
from playwright.async_api import Browser, async_playwright, expect
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import FileResponse, Response
from starlette.routing import Route

from fedbus.agents.runtime.web import listening, serving
from fedbus.reports.write import render_html
from fedbus.system.chromium import UNUSED_FEATURES
from tests.browser.runs_to_view import a_run, recording_of
from tests.conftest import BuiltOnce
from tests.support.builders import RUN

CLIENT = Path(__file__).parents[2] / "browser_client"
DIST = CLIENT / "dist"
WAIT_MS = 60_000
"""Timeout of page assertions. On a busy machine, loading an engine takes longer than Playwright's default of 5 s."""
expect.set_options(timeout=WAIT_MS)
DISABLED_BY_PLAYWRIGHT = (
    # These contact Google's servers.
    "AimEnabled",
    "NetworkTimeServiceQuerying",
    "OptimizationHints",
    "PreconnectToSearch",
    # These disturb Playwright's control of pages.
    "AvoidCorsURLLoaderRestartOnRedirect",
    "AvoidUnnecessaryBeforeUnloadCheckSync",
    "DestroyProfileOnBrowserClose",
    "HttpsFirstBalancedModeAutoEnable",
    "HttpsUpgrades",
    "LensOverlay",
    "MediaRouter",
    "PaintHolding",
    "ThirdPartyStoragePartitioning",
)
"""Chromium reads only the last ``--disable-features``, so ``FLAGS`` must repeat the features of Playwright's."""
FLAGS = [
    f"--disable-features={','.join((*DISABLED_BY_PLAYWRIGHT, *UNUSED_FEATURES))}",
    "--no-sandbox",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--no-first-run",
    "--disable-quic",
    # By default, each tab optimizes so much of onnxruntime that compiling takes as long as a short test's training.
    "--js-flags=--wasm-tiering-budget=500000000 --wasm-lazy-validation",
]
WITHOUT_GPU = [
    "--disable-gpu",
    # Each file and each frame would pass through two further processes.
    "--enable-features=NetworkServiceInProcess2",
    "--in-process-gpu",
]
LIGHT_CHROMIUM = "chromium-headless-shell"
"""Debian's Chromium without its user interface, which opens a context in half the time. Tests do not need it."""
GPU_FLAGS = [
    "--enable-unsafe-webgpu",
    "--use-webgpu-adapter=swiftshader",
    "--enable-features=Vulkan,WebGPU",
    "--use-vulkan=swiftshader",
]
CSP = "default-src 'self'; script-src 'self' 'wasm-unsafe-eval'; connect-src 'self'; worker-src 'self'"
ISOLATION = {"Cross-Origin-Opener-Policy": "same-origin", "Cross-Origin-Embedder-Policy": "require-corp"}
MEDIA_TYPES = {".html": "text/html", ".js": "text/javascript", ".mjs": "text/javascript", ".wasm": "application/wasm"}
SMALL_DEVICE = """WebAssembly.Memory = new Proxy(WebAssembly.Memory, { construct(Memory, [limits]) {
  if (limits.shared && limits.maximum > 2048) throw new RangeError('Out of memory');
  return new Memory(limits);
} });"""
"""A script after which a page or a worker cannot reserve more than 128 MiB of shared memory."""


def build(mode: str, folder: Path) -> Path:
    """Build the page of a Vite mode into a folder. Fail the test with Vite's output if the build fails."""
    vite = CLIENT / "node_modules" / ".bin" / "vite"
    if not vite.exists():
        pytest.fail("the browser client's packages are missing: run `npm ci` in browser_client")
    command = [str(vite), "build", "--mode", mode, "--outDir", str(folder), "--emptyOutDir"]
    done = subprocess.run(command, cwd=CLIENT, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stderr
    return folder


def is_dist_current() -> bool:
    """Return whether browser_client/dist was built from the current sources, as it is in ``make test``."""
    if shutil.which("make") is None or not (DIST / "viewer.html").is_file():
        return False
    question = ["make", "--question", str(DIST.relative_to(CLIENT.parent) / "index.html")]
    return subprocess.run(question, cwd=CLIENT.parent, capture_output=True, check=False).returncode == 0


@pytest.fixture(scope="session")
def harness_page(built_once: BuiltOnce) -> Path:
    """Build the page with which tests call the browser client's modules."""
    return built_once("harness", partial(build, "harness"))


@pytest.fixture(scope="session")
def client_page(built_once: BuiltOnce) -> Path:
    """Return the folder of the dashboard that a gateway serves. Tests must not change it."""
    return DIST if is_dist_current() else built_once("page", partial(build, "production"))


@pytest.fixture(scope="session")
def viewer(built_once: BuiltOnce, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the viewer for recorded runs, without a run. Tests may write files beside it."""
    folder = DIST if is_dist_current() else built_once("viewer", partial(build, "viewer"))
    return Path(shutil.copy(folder / "viewer.html", tmp_path_factory.mktemp("viewer")))


@pytest.fixture(scope="session")
def report(viewer: Path) -> Path:
    """Write a report.html with two runs."""
    stream, details = a_run()
    runs = [recording_of(stream, details), recording_of(stream, details, "other")]
    path = viewer.with_name("report.html")
    path.write_text(render_html(viewer.read_text(), RUN, runs))
    return path


@contextlib.asynccontextmanager
async def launched(*flags: str, program: str = "chromium") -> AsyncIterator[Browser]:
    executable = shutil.which(program) or shutil.which("chromium")
    if executable is None:
        pytest.fail("Chromium is missing: install Debian's package chromium")
    async with async_playwright() as playwright:
        browser = await playwright.chromium.launch(executable_path=executable, args=[*FLAGS, *flags])
        yield browser
        await browser.close()


@pytest_asyncio.fixture(scope="session", loop_scope="session")
async def chromium() -> AsyncIterator[Browser]:
    """Start one headless Chromium for all tests. Each test opens its own browser context."""
    async with launched(*WITHOUT_GPU, program=LIGHT_CHROMIUM) as browser:
        yield browser


@pytest_asyncio.fixture(scope="session", loop_scope="session")
async def chromium_with_gpu() -> AsyncIterator[Browser]:
    """Start a Chromium with WebGPU on an emulated GPU."""
    async with launched(*GPU_FLAGS) as browser:
        yield browser


@pytest.fixture
def chromium_for_engine(request: pytest.FixtureRequest, engine: str) -> Browser:
    """Return the Chromium that the test's ``engine`` needs. One with an emulated GPU takes seconds longer to start."""
    return request.getfixturevalue("chromium_with_gpu" if "webgpu" in engine else "chromium")


@dataclass
class Site:
    """A served page: its URL and the requested object paths."""

    url: str
    requests: list[str]


@contextlib.asynccontextmanager
async def serve(page: Path, objects: dict[str, bytes], *, isolated: bool) -> AsyncIterator[Site]:
    """Serve a built page, and objects by digest, with the gateway's headers on a free loopback port."""
    requests: list[str] = []

    async def get_object(request: Request) -> Response:
        requests.append(request.url.path)
        body = objects.get(request.path_params["digest"])
        return Response(status_code=404) if body is None else Response(body)

    async def get_file(request: Request) -> Response:
        path = page / (request.path_params["path"] or "index.html")
        if not path.is_file():
            return Response(status_code=404)
        headers = {"Content-Security-Policy": CSP, **(ISOLATION if isolated else {})}
        return FileResponse(path, media_type=MEDIA_TYPES.get(path.suffix), headers=headers)

    app = Starlette(routes=[Route("/objects/{digest}", get_object), Route("/{path:path}", get_file)])
    with listening("127.0.0.1", 0, hint="") as listener:
        async with serving(app, listener, stop=asyncio.Event()):
            yield Site(listener.url, requests)
