"""Test the documentation site: it builds without errors, and its search works without a server."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import pytest
from playwright.async_api import Browser, expect

pytestmark = pytest.mark.asyncio(loop_scope="session")
ROOT = Path(__file__).parents[2]
SITE = ROOT / "docs" / "site"


@pytest.fixture(scope="module")
def index() -> Path:
    """Build the site and return its first page."""
    built = subprocess.run(
        [sys.executable, SITE / "build.py"], capture_output=True, text=True, timeout=200, check=False
    )
    assert built.returncode == 0, built.stdout + built.stderr
    return ROOT / "build" / "site" / "index.html"


@pytest.mark.docs
async def test_the_site_is_searched_without_a_server_and_has_its_notices(chromium: Browser, index: Path) -> None:
    page = await chromium.new_page()
    requests: list[str] = []
    page.on("request", lambda request: requests.append(request.url) if request.url.startswith("http") else None)
    await page.goto(index.as_uri())
    await page.get_by_role("button", name="Search").first.click()
    await page.keyboard.type("quorum")
    await expect(page.get_by_text(re.compile(r"\d+ results"))).to_be_visible()
    await page.keyboard.press("Enter")
    await expect(page).to_have_url(re.compile(r"/docs/.+\.html"))
    await page.goto((index.parent / "docs/project/architecture.html").as_uri())
    diagrams = page.locator(".diagram svg")
    for diagram in await diagrams.all():
        await expect(diagram).to_be_visible()
    ids = [await diagram.get_attribute("id") for diagram in await diagrams.all()]
    assert len(set(ids)) == len(ids) > 0
    assert requests == []
    await page.close()
    # One test does both, because two workers would build into the same folder.
    assert_has_notices(index.parent)


def assert_has_notices(site: Path) -> None:
    notices = (site / "LICENSES.txt").read_text()
    in_theme = re.findall(r"^Package: (.+)$", (site / "assets" / "javascripts" / "LICENSE").read_text(), re.MULTILINE)
    assert in_theme
    assert re.findall(r"^-- (.+) --$", notices, re.MULTILINE) == in_theme, "update docs/site/theme_licenses.txt"
    for part in ("Zensical", "Lucide", "Font Awesome", "iframe-worker"):
        assert part in notices
    assert [file for file in site.rglob("*") if file.suffix in (".woff", ".woff2", ".ttf", ".otf")] == []


async def test_every_page_but_decisions_is_in_the_navigation() -> None:
    shown = set(re.findall(r'"([\w/]+\.md)"', (SITE / "zensical.toml").read_text()))
    pages = {str(page.relative_to(ROOT)) for page in [*ROOT.glob("*.md"), *(ROOT / "docs").rglob("*.md")]}
    assert shown == {page for page in pages if not page.startswith("docs/project/adr/0")}
