"""The pages of docs/examples/any_page work on another site than the gateway's."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio
from playwright.async_api import Browser, expect

from fedbus.agents.core.schemas.events import RunFinished, UpdateSubmitted
from tests.browser.any_page import School, school_with_site

pytestmark = pytest.mark.asyncio(loop_scope="session")


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def school(tmp_path_factory: pytest.TempPathFactory, client_page: Path) -> AsyncIterator[School]:
    async with school_with_site(tmp_path_factory.mktemp("school"), client_page) as running:
        yield running


@pytest.mark.parametrize("isolated", [False, True])
async def test_a_visitor_takes_part_in_a_run(school: School, chromium: Browser, isolated: bool) -> None:
    run = f"join-{isolated}"
    async with school.site.visit(chromium, "join.html", token=await school.start(run), isolated=isolated) as visitor:
        await visitor.page.get_by_role("button", name="Take part").click()
        await expect(visitor.page.locator("#bar")).to_have_js_property("value", 1)
        events = await school.system.events_until(run, RunFinished)
    assert sum(isinstance(event, UpdateSubmitted) for event in events) == 2
