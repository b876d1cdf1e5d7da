"""The browser keeps what the frozen layers compute, for all tabs and within a limit."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio
from playwright.async_api import Browser, BrowserContext, Page, async_playwright

from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.manifest import STEP
from fedbus.artifacts.options import BuildOptions
from fedbus.system.browser_features import ORIGIN
from fedbus.system.chromium import START_PAGE, browser_clients, find_chromium
from fedbus.system.processes import Command
from tests.browser.conftest import FLAGS, Site, serve
from tests.browser.recorded import RecordedTask, recorded_examples, recorded_task, shallow_base

pytestmark = pytest.mark.asyncio(loop_scope="session")
KEEP = "([put, get, quota]) => window.keep(put, get, quota ?? undefined)"
BLOCK_STORAGE = """IDBFactory.prototype.open = () => {
    throw new DOMException('blocked', 'SecurityError');
}"""
IMAGES, COPIES = 8, 6
NUMBERS = [0.5] * 1_000
"""4,000 bytes."""
QUOTA = 40_000
"""Bytes that the browser offers. The page uses up to a quarter of them for results, which is enough for two."""


@pytest.fixture(scope="module")
def task(tmp_path_factory: pytest.TempPathFactory) -> RecordedTask:
    """Return a task for a small model with frozen layers, which its manifest describes as large."""
    folder = tmp_path_factory.mktemp("head")
    build_artifacts(shallow_base(1), BuildOptions("head", engines=(STEP,)), folder, command="tests")
    manifest = json.loads((folder / "manifest.json").read_text(encoding="utf-8"))
    manifest["memory"]["forward_per_image"] = 2**20
    recorded = recorded_task(folder, images=IMAGES)
    labels = recorded.task.labels
    steps = {"learning_rate": 0.03, "epochs": 1, "augmentations": COPIES}
    recorded = recorded_examples(folder, recorded.examples, labels, manifest=manifest, **steps)
    # With this seed, the copies of an image are the same in every round.
    return replace(recorded, task=recorded.task.model_copy(update={"seed": 0}))


@pytest_asyncio.fixture(loop_scope="session")
async def site(harness_page: Path, task: RecordedTask) -> AsyncIterator[Site]:
    async with serve(harness_page, task.objects, isolated=True) as served:
        yield served


@pytest_asyncio.fixture(loop_scope="session")
async def context(chromium: Browser) -> AsyncIterator[BrowserContext]:
    opened = await chromium.new_context()
    yield opened
    await opened.close()


async def new_tab(context: BrowserContext, site: Site) -> Page:
    page = await context.new_page()
    await page.goto(f"{site.url}/harness.html")
    return page


async def run(page: Page, task: RecordedTask, *, threads: int = 1, reuse: bool = True) -> dict[str, Any]:
    command = {"tasks": [task.task.model_dump(mode="json")], "threads": threads, "engine": "ort-wasm", "cycles": 0}
    (answer,) = json.loads(await page.evaluate("command => window.harness(command)", command | {"reuse": reuse}))
    return dict(answer)


@pytest.mark.large
async def test_a_second_tab_reuses_what_the_frozen_layers_computed_in_the_first(
    context: BrowserContext, site: Site, task: RecordedTask
) -> None:
    first_tab = await new_tab(context, site)
    first = await run(first_tab, task)
    trained = first["metrics"]["mismatched_images"]
    assert trained > 0
    assert first["processed"] == IMAGES + trained * COPIES
    await first_tab.close()
    second = await run(await new_tab(context, site), task)
    assert second["processed"] == 0
    again = await run(await new_tab(context, site), task, threads=2, reuse=False)
    assert again["processed"] == IMAGES + trained * COPIES
    # These are digests of everything that the trained layers received.
    assert first["batches"] == second["batches"] == again["batches"]
    assert first["delta"] == second["delta"] == again["delta"]


async def test_results_survive_a_reload(context: BrowserContext, site: Site) -> None:
    page = await new_tab(context, site)
    assert await page.evaluate(KEEP, [{"a": [0.5, -2]}, ["a", "b"], None]) == [[0.5, -2], None]
    await page.reload()
    assert await page.evaluate(KEEP, [{}, ["b", "a"], None]) == [None, [0.5, -2]]


async def test_the_oldest_results_make_room_for_new_ones_of_all_tabs(context: BrowserContext, site: Site) -> None:
    tabs = [await new_tab(context, site), await new_tab(context, site)]
    await tabs[0].evaluate(KEEP, [{"a": NUMBERS, "b": NUMBERS}, [], QUOTA])
    assert await tabs[1].evaluate(KEEP, [{"c": NUMBERS}, ["a", "b", "c"], QUOTA]) == [None, NUMBERS, NUMBERS]
    # Keeping a result again needs no further room.
    assert await tabs[0].evaluate(KEEP, [{"c": NUMBERS}, ["a", "b", "c"], QUOTA]) == [None, NUMBERS, NUMBERS]
    many = [{f"{tab}{index}": NUMBERS for index in range(9)} for tab in range(2)]
    await asyncio.gather(*(tab.evaluate(KEEP, [put, [], QUOTA]) for tab, put in zip(tabs, many, strict=True)))
    names = [*many[0], *many[1], "b", "c"]
    assert len([found for found in await tabs[0].evaluate(KEEP, [{}, names, QUOTA]) if found]) == 2


async def test_a_tab_whose_browser_blocks_storage_keeps_results_in_memory(context: BrowserContext, site: Site) -> None:
    await context.add_init_script(BLOCK_STORAGE)
    page = await new_tab(context, site)
    assert await page.evaluate(KEEP, [{"a": [1]}, ["a"], None]) == [[1]]
    assert await page.evaluate("indexedDB.databases()") == []


@pytest.mark.large
@pytest.mark.full
async def test_results_survive_a_restart_of_the_browser_that_a_command_starts(site: Site, tmp_path: Path) -> None:
    profile = tmp_path / "browser-1"
    found = []
    for put in ({"a": [0.5]}, {}):
        command = browser_clients(["browser-1"], site.url, "token", profile=profile, log_path=tmp_path / "log")
        assert command.prepare is not None
        command.prepare()
        left = [file.relative_to(profile).parts[:2] for file in profile.rglob("*") if file.is_file()]
        assert set(left) <= {(START_PAGE,), ("Default", "IndexedDB")}
        async with async_playwright() as playwright:
            context = await playwright.chromium.launch_persistent_context(
                profile, executable_path=find_chromium(), args=FLAGS
            )
            found.append(await (await new_tab(context, site)).evaluate(KEEP, [put, ["a"], None]))
            await context.close()
    assert found == [[[0.5]], [[0.5]]]


@pytest.mark.large
async def test_results_outlast_the_profile_and_the_port_of_a_command(harness_page: Path, tmp_path: Path) -> None:
    def command_for(site: Site, name: str) -> Command:
        profile = tmp_path / name
        return browser_clients(
            [name], site.url, "", profile=profile, log_path=tmp_path / "log", features=tmp_path / "kept"
        )

    async def keep(site: Site, name: str, put: dict[str, list[float]]) -> list[list[float] | None]:
        command = command_for(site, name)
        command.prepare()
        rules = [flag for flag in command.argv if flag.startswith(("--host-resolver-rules", "--no-proxy"))]
        async with async_playwright() as playwright:
            context = await playwright.chromium.launch_persistent_context(
                tmp_path / name, executable_path=find_chromium(), args=(*FLAGS, *rules)
            )
            page = await context.new_page()
            await page.goto(f"{ORIGIN}/harness.html")
            found = await page.evaluate(KEEP, [put, ["a"], None])
            await context.close()
        command.release()
        return found

    async with serve(harness_page, {}, isolated=True) as first, serve(harness_page, {}, isolated=True) as second:
        assert await keep(first, "first", {"a": [0.5]}) == [[0.5]]
        assert await keep(second, "second", {}) == [[0.5]]
        # While one browser has the results, another one gets a folder of its own.
        running, other = command_for(first, "running"), command_for(second, "other")
        running.prepare()
        other.prepare()
        assert [(tmp_path / name / "Default/IndexedDB").is_symlink() for name in ("running", "other")] == [True, False]
        running.release()
