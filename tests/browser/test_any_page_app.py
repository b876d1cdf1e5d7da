"""The app of examples/any_page works with Vite and React, and with the package from a gateway's tarball."""

from __future__ import annotations

import asyncio
import contextlib
import json
import shutil
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio
from playwright.async_api import Browser, expect

from tests.browser.any_page import EXAMPLES, PERCEPTRON, School, school_with_site
from tests.browser.any_page_steps import assert_counted, assert_threads, teach_cats_and_dogs
from tests.browser.conftest import CLIENT, ISOLATION
from tests.browser.test_element import button, pictures
from tests.support.visitors import start_visitor_run

pytestmark = [pytest.mark.asyncio(loop_scope="session"), pytest.mark.docs, pytest.mark.timeout(600)]
APP = EXAMPLES / "app"
SERVE = """
import { createServer } from 'vite';
const server = await createServer({ logLevel: 'error', server: { host: '127.0.0.1', port: 0, headers: HEADERS } });
await server.listen();
console.log(`http://localhost:${server.httpServer.address().port}`);
"""
RENDER = """
import { createElement } from 'react';
import { renderToString } from 'react-dom/server';
import { TakePart } from './server/TakePart.js';
console.log(renderToString(createElement(TakePart, { gateway: 'https://school.example', token: 'TOKEN' })));
"""


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def school(tmp_path_factory: pytest.TempPathFactory, client_page: Path) -> AsyncIterator[School]:
    """Run a school whose gateway allows every site, since each development server has another port."""
    async with (
        school_with_site(tmp_path_factory.mktemp("school"), client_page) as running,
        running.system.gateway(origins=["*"]) as running.site.gateway,
    ):
        yield running


async def run_in(folder: Path, *command: str) -> str:
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(*command, cwd=folder, stdout=pipe, stderr=pipe)
    output, errors = await process.communicate()
    assert process.returncode == 0, errors.decode()
    return output.decode()


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def app(school: School, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Install the app into an empty folder, with the command in its configuration."""
    folder = tmp_path_factory.mktemp("app")
    shutil.copytree(APP, folder, dirs_exist_ok=True)
    shutil.copytree(PERCEPTRON, folder / "public" / "cnn")
    (folder / "package.json").write_text('{"type": "module"}')
    command = school.site.fill_in((APP / "vite.config.js").read_text().splitlines()[0]).split()[1:]
    vite = json.loads((CLIENT / "package.json").read_text())["dependencies"]["vite"]
    await run_in(folder, *(f"vite@{vite}" if word == "vite" else word for word in command), "--no-audit", "--no-fund")
    return folder


@contextlib.asynccontextmanager
async def development_server(app: Path, headers: dict[str, str]) -> AsyncIterator[str]:
    command = ["node", "--input-type=module", "--eval", SERVE.replace("HEADERS", json.dumps(headers))]
    server = await asyncio.create_subprocess_exec(*command, cwd=app, stdout=asyncio.subprocess.PIPE)
    try:
        assert server.stdout is not None
        yield (await server.stdout.readline()).decode().strip()
    finally:
        server.terminate()
        await server.communicate()


@pytest.mark.parametrize("isolated", [False, True])
@pytest.mark.parametrize("mode", ["development", "build"])
@pytest.mark.full
async def test_the_app_learns_and_takes_part(
    school: School, chromium: Browser, app: Path, mode: str, isolated: bool
) -> None:
    """React's strict mode mounts each component twice, but only in development."""
    site, run = school.site, f"{mode}-{isolated}"
    async with (
        contextlib.AsyncExitStack() as stack,
        site.visit(chromium, token=await school.start(run), isolated=isolated) as visitor,
    ):
        (app / "main.jsx").write_text(site.fill_in((APP / "main.jsx").read_text()))
        if mode == "build":
            await run_in(app, "npx", "vite", "build", "--base", "./")
            site.folders["built/"] = app / "dist"
            url = f"{site.origin}/built/index.html"
        else:
            url = await stack.enter_async_context(development_server(app, ISOLATION if isolated else {}))
        await visitor.page.goto(url)
        await assert_counted(school, run, visitor, isolated=isolated)
        await teach_cats_and_dogs(visitor.page)
        await assert_threads(visitor, isolated=isolated)
    assert not [each.url for each in visitor.requests if each.url.startswith(f"{site.gateway}/ort")]


async def test_a_server_renders_the_component(app: Path) -> None:
    await run_in(app, "npx", "vite", "build", "--ssr", "TakePart.jsx", "--outDir", "server")
    html = await run_in(app, "node", "--input-type=module", "--eval", RENDER)
    assert html.strip() == '<progress value="0">idle</progress>'


async def test_a_server_renders_the_component_for_visitors(app: Path) -> None:
    await run_in(app, "npx", "vite", "build", "--ssr", "AskTheModel.jsx", "--outDir", "server")
    html = await run_in(app, "node", "--input-type=module", "--eval", RENDER.replace("TakePart", "AskTheModel"))
    assert html.strip() == '<fedbus-client gateway="https://school.example" token="TOKEN"></fedbus-client>'


@pytest.mark.parametrize("mode", ["development", "build"])
@pytest.mark.in_ci("build")
async def test_an_app_without_engines_learns_from_visitors(
    school: School, chromium: Browser, app: Path, mode: str
) -> None:
    site, run, folder = school.site, f"visitors-{mode}", app / "visitors"
    await start_visitor_run(school.system.bus, run, 2, model=PERCEPTRON)
    async with (
        contextlib.AsyncExitStack() as stack,
        site.visit(chromium, token=await school.token(run), isolated=True) as visitor,
    ):
        for name in ("main.jsx", "vite.config.js"):
            (folder / name).write_text(site.fill_in((APP / "visitors" / name).read_text()))
        if mode == "build":
            await run_in(app, "npx", "vite", "build", "visitors", "--base", "./")
            size = sum(file.stat().st_size for file in (folder / "dist" / "assets").iterdir())
            print(f"the build has {size:,} bytes")
            assert size < 1_000_000
            site.folders["visitors/"] = folder / "dist"
            url = f"{site.origin}/visitors/index.html"
        else:
            url = await stack.enter_async_context(development_server(folder, {}))
        page = visitor.page
        await page.goto(url)
        await expect(page.get_by_text("What is in your photo?")).to_be_visible()
        assert not [each.url for each in visitor.requests if "client-views" in each.url]
        await page.locator("input[type=file]").set_input_files(pictures("bag")[0])
        await button(page, "Right").click()
        await expect(page.get_by_text("Your device sends Acme")).to_be_visible()
        await button(page, "Agree").click()
        await expect(page.get_by_text("Your points: 1")).to_be_visible()
