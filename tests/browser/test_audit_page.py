"""Test the privacy audit on the dashboard, with a live run."""

from __future__ import annotations

import asyncio
from pathlib import Path

import httpx2
import numpy as np
import pytest
from playwright.async_api import Browser, expect

from fedbus.agents.core.schemas.events import RoundStarted, RunFinished
from fedbus.bus.schemas.tokens import new_token
from fedbus.starting.begin import start_run
from tests.browser.conftest import WAIT_MS
from tests.browser.system import TOKEN, whole_system
from tests.browser.test_dashboard import AXE, FITS, problems_of
from tests.support.resolving import resolve_choices
from tests.support.small_data import few_held_out

pytestmark = [pytest.mark.asyncio(loop_scope="session"), pytest.mark.large]
CANVASES = "cells => cells.map(cell => [...cell.getContext('2d').getImageData(0, 0, 28, 28).data])"


async def test_the_dashboard_shows_the_image_in_the_update_of_a_tab(
    tmp_path: Path, client_page: Path, chromium: Browser
) -> None:
    async with (
        whole_system(tmp_path, client_page) as system,
        system.gateway() as url,
        await chromium.new_context(bypass_csp=True) as context,
    ):
        context.set_default_timeout(WAIT_MS)
        sources = {"artifacts": "perceptron", "held_out": str(few_held_out())}
        file = resolve_choices({"users": 2, "images_per_user": 1, "rounds": 1, "sources": sources})
        await start_run(system.bus, "leak", file.config, file.sources)
        await system.bus.publish(RoundStarted(run="leak", round=1))
        page = await context.new_page()
        await page.goto(f"{url}/#/train?token={TOKEN}")
        await page.locator("#start").click()
        await system.events_until("leak", RunFinished)

        await page.evaluate("location.hash = '#/runs/leak/rounds/1/users/user-001'")
        assert await page.locator(".example .label").evaluate(FITS, "bookshop, bookstore, bookstall")
        await page.locator("#audit-link a").click()
        await expect(page.locator("#verdict")).to_contain_text("rebuilt 1 of the user's 1 image from the plain update")
        await expect(page.locator("#pictures th")).to_have_count(4)
        await expect(page.locator("#pictures tbody td").last).to_contain_text("no match")
        await page.add_script_tag(path=AXE)
        assert await problems_of(page) == []
        true, rebuilt, _, noisy = await page.locator("#pictures canvas").evaluate_all(CANVASES)
        assert np.corrcoef(true, rebuilt)[0, 1] > 0.99 > np.corrcoef(true, noisy)[0, 1]

        await page.evaluate("location.hash = '#/runs/leak/rounds/1/users/nobody/audit'")
        await expect(page.locator("main")).to_contain_text("no user 'nobody'")

        watcher, record = new_token("watch", note="test")
        await system.bus.tokens.put(record)
        async with httpx2.AsyncClient(trust_env=False, timeout=WAIT_MS / 1000) as http:

            async def status(token: str, run: str = "leak") -> int:
                address = f"{url}/runs/{run}/rounds/1/users/user-001/audit"
                return (await http.get(address, headers={"Authorization": f"Bearer {token}"})).status_code

            assert await asyncio.gather(status(TOKEN), status(TOKEN), status(TOKEN, "other")) == [200, 200, 404]
            assert await status(watcher) == 403
