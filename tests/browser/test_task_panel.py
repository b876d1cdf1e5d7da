"""Test how the dashboard shows tasks with images, vectors, table rows and texts."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from playwright.async_api import Browser, Page, expect

from tests.browser.conftest import serve

pytestmark = pytest.mark.asyncio(loop_scope="session")
TEXTS = {"type": "windows", "texts": ["the cat sat on the ma", "two lines\nand <b>no</b> markup"]}

SHOW = """view => {
  const { pictures, rows } = view.shown.contents.exhibit;
  if (rows !== undefined) rows.data = Float32Array.from(rows.data);
  if (pictures !== undefined) pictures.data = Uint8Array.from(pictures.data);
  window.show(view);
}"""


def view_of(exhibit: dict[str, Any], classes: list[str], select: str) -> dict[str, Any]:
    """Return the state of a client that trains on two examples, of which it misclassified the second."""
    progress = {
        "phase": "train",
        "images_seen": 2,
        "mismatched_images": 1,
        "trained_images": 4,
        "loss": 1,
        "share": 0.5,
    }
    held = {
        "lease": "a",
        "task": {"user": "u1", "round": 3, "labels": [0, 1]},
        "stage": "training",
        "contents": {"exhibit": exhibit, "classes": classes, "select": select},
        "predictions": [0, 0],
        "progress": progress,
    }
    return {"running": True, "download": None, "current": held, "shown": held, "uploads": [], "done": 0}


async def shown(page: Page, view: dict[str, Any]) -> str:
    await page.evaluate(SHOW, view)
    return await page.locator("section").inner_text()


async def test_texts_are_shown_with_their_next_token(chromium: Browser, harness_page: Path) -> None:
    async with serve(harness_page, {}, isolated=False) as site:
        page = await chromium.new_page()
        await page.goto(f"{site.url}/harness.html")
        text = await shown(page, view_of(TEXTS, ["t", "\n"], "all"))
        assert "Training on all examples. The model misclassified 1 of 2 windows." in text
        assert "training examples in this task" in text
        assert "The tab trains on all labelled examples." in text
        tiles = page.locator(".gallery li")
        for index, label in enumerate(('"t"', "line feed")):
            await expect(tiles.nth(index).locator("p")).to_have_text(TEXTS["texts"][index])
            await expect(tiles.nth(index).locator(".label")).to_have_text(label)
        assert await tiles.evaluate_all("tiles => tiles.map(tile => tile.dataset.match)") == ["yes", "no"]
        await page.close()


async def test_table_rows_are_shown_in_a_table_that_can_be_expanded(chromium: Browser, harness_page: Path) -> None:
    rows = {"count": 30, "size": 2, "data": [173, 67.5] * 30}
    view = view_of({"type": "rows", "rows": rows}, ["a", "b"], "all")
    view["shown"]["task"]["labels"] = [0] * 30
    async with serve(harness_page, {}, isolated=False) as site:
        page = await chromium.new_page()
        await page.goto(f"{site.url}/harness.html")
        assert "1 of 2 rows" in await shown(page, view)
        shown_rows = page.locator("table.rows tbody tr")
        await expect(shown_rows).to_have_count(12)
        assert await shown_rows.first.locator("td").all_inner_texts() == ["a", "a", "173", "67.5"]
        await page.get_by_role("button", name="Show all 30").click()
        await expect(shown_rows).to_have_count(30)
        await page.close()


async def test_estimates_of_a_regression_target_are_not_called_misclassified(
    chromium: Browser, harness_page: Path
) -> None:
    view = view_of({"type": "rows", "rows": {"count": 2, "size": 1, "data": [3, 4]}}, ["10", "12"], "all")
    view["shown"]["contents"]["kind"] = "regression"
    async with serve(harness_page, {}, isolated=False) as site:
        page = await chromium.new_page()
        await page.goto(f"{site.url}/harness.html")
        assert "misclassified" not in await shown(page, view)
        rows = page.locator("table.rows tbody tr")
        assert await rows.evaluate_all("all => all.map(row => row.dataset.match)") == ["unknown", "unknown"]
        await page.close()


TAB = {"view": {"current": None}}
AT_WORK = {"view": {"current": {"stage": "uploading", "task": {"user": "user-000"}}}}
HEADS: list[tuple[str, dict[str, Any] | None]] = [
    *((link, None) for link in ("connecting", "open", "none", "refused", "lost")),
    *(("open", {"state": state, **TAB}) for state in ("connecting", "waiting", "paused", "error")),
    ("open", {"state": "training", **AT_WORK}),
]


@pytest.mark.parametrize("width", [320, 360, 1280])
async def test_the_page_header_fits_in_every_state(chromium: Browser, harness_page: Path, width: int) -> None:
    async with serve(harness_page, {}, isolated=False) as site:
        page = await chromium.new_page(viewport={"width": width, "height": 800})
        await page.goto(f"{site.url}/harness.html")
        for link, tab in HEADS:
            connection = {"state": link, "code": "token", "problem": "Somebody has to do something."}
            await page.evaluate("([link, tab]) => window.showPage(link, tab)", [connection, tab])
            chip = page.locator(".top .chip")
            text = await chip.inner_text()
            assert await page.evaluate("document.documentElement.scrollWidth") == width, text
            if width >= 360:
                assert await chip.evaluate("chip => chip.scrollWidth <= chip.clientWidth"), f"{text!r} is cut off"
        await page.close()


async def test_images_are_drawn_with_a_description(chromium: Browser, harness_page: Path) -> None:
    pictures = {"count": 2, "height": 1, "width": 2, "channels": 1, "data": [0, 255, 255, 0]}
    async with serve(harness_page, {}, isolated=False) as site:
        page = await chromium.new_page()
        await page.goto(f"{site.url}/harness.html")
        text = await shown(page, view_of({"type": "vectors", "pictures": pictures}, ["a", "b"], "all"))
        assert "1 of 2 vectors" in text
        text = await shown(page, view_of({"type": "images", "pictures": pictures}, ["a", "b"], "mismatched"))
        assert "Training on the 1 of 2 images that the model misclassified." in text
        assert "The tab trains on the misclassified examples." in text
        drawn = "canvas => [...canvas.getContext('2d').getImageData(0, 0, 2, 1).data]"
        assert await page.locator("canvas").last.evaluate(drawn) == [255, 255, 255, 255, 0, 0, 0, 255]
        await page.close()
