"""In the dashboard alone, a coordinator invites owners of unlabelled photos, follows them, and gets their model."""

from __future__ import annotations

import zipfile

import pytest
from playwright.async_api import Browser, Page, expect

from fedbus.agents.core.schemas.events import RoundStarted, RunFinished
from fedbus.agents.core.schemas.run_config import SIGLIP
from fedbus.bus.schemas.tokens import id_of
from tests.browser.conftest import WAIT_MS
from tests.browser.test_dashboard import AXE, problems_of
from tests.browser.test_sites_page import shell as shell
from tests.commands.conftest import Shell
from tests.commands.federation import Federation, only
from tests.support.photo_sites import write_photos, write_teacher

pytestmark = [pytest.mark.asyncio(loop_scope="session"), pytest.mark.large]
BUILD_MS = 6 * WAIT_MS
"""A build has a low priority, and other tests use the same cores."""
PROGRESS = "**/site-runs/parts"


async def token_in_link(page: Page, federation: Federation, owner: str) -> str:
    """Return the token that an owner's link, its button and its line for Python all have."""
    await page.get_by_role("button", name=f"Copy link of {owner}").click()
    await page.get_by_role("button", name=f"QR code of {owner}").click()
    await expect(page.get_by_role("img", name="QR code of the link")).to_be_visible()
    link = await page.locator("#owner-link").inner_text()
    assert await page.evaluate("navigator.clipboard.readText()") == link
    address, _, token = link.partition("#token=")
    assert address == f"{federation.url}/site.html"
    await page.get_by_text("With Python instead of a browser").click()
    await expect(page.locator("#owner-commands")).to_contain_text(f"site join {federation.url} --token {token} ")
    await page.get_by_role("button", name="Close").click()
    return token


async def start_in_form(page: Page) -> None:
    """Start the run "parts" with two new owners, and with lyon, which was invited before."""
    await page.get_by_role("link", name="Train at sites").click()
    await page.get_by_label("Unlabelled photos").check()
    await page.get_by_label("rome").uncheck()
    classes, owners = page.get_by_label("Classes", exact=True), page.get_by_label("Owners of photos")
    await classes.fill("class\nred\nlime")
    await owners.fill("Anna's shop\nlyon")
    await page.get_by_role("button", name="Start the run").click()
    await expect(page.locator("#about-classes")).to_contain_text("looks like a heading")
    await expect(page.locator("#about-owners")).to_contain_text("“lyon” was invited before")
    await classes.fill("rust: red\nlime\nblue")
    await owners.fill("Anna's shop\noslo")
    await page.get_by_label("Name of the run").fill("parts")
    await page.get_by_label("Your name").fill("Maria López")
    await page.get_by_text("More settings").click()
    await expect(page.locator("#command")).to_contain_text("--name parts --sites lyon,annas-shop,oslo --classes")
    assert await problems_of(page) == []
    await page.get_by_role("button", name="Start the run").dblclick()


@pytest.mark.timeout(360)
async def test_from_the_form_to_links_models_and_the_end(chromium: Browser, shell: Shell) -> None:
    # A folder with a model's name replaces the model of the hub.
    write_teacher(shell.folder / SIGLIP)
    shell.environment["XDG_CACHE_HOME"] = str(shell.folder / "cache")
    federation = await Federation.of(shell, "lyon", "rome")
    permissions = ["clipboard-read", "clipboard-write"]
    size = {"width": 390, "height": 800}
    async with await chromium.new_context(viewport=size, bypass_csp=True, permissions=permissions) as context:
        await context.add_init_script(path=AXE)
        page = await context.new_page()
        await page.goto((await shell.run("dashboard")).split()[0])
        # The tiny model is built sooner than the test reloads the page.
        await page.route(PROGRESS, lambda route: route.fulfill(json={"phase": "building", "detail": ""}))
        await start_in_form(page)
        federation.tokens["annas-shop"] = await token_in_link(page, federation, "annas-shop")
        lost = await token_in_link(page, federation, "oslo")
        assert await problems_of(page) == []
        assert lost not in await page.evaluate("JSON.stringify([localStorage, sessionStorage, location.href])")

        # A reload forgets the links. The one that was sent still works, and the other gets a successor.
        await page.reload()
        await expect(page.get_by_text("Sent links still work")).to_be_visible()
        await page.unroute(PROGRESS)
        title = page.locator("#run-status h2")
        await expect(title).to_have_text("No model yet", timeout=BUILD_MS)
        stages = page.locator(".owners .chip")
        await expect(stages).to_have_text(["has not opened the link"] * 3)
        await page.get_by_role("button", name="New link for oslo").dblclick()
        await expect(page.get_by_role("dialog")).to_contain_text("The old link stops working")
        await page.get_by_role("button", name="Make a new link").click()
        federation.tokens["oslo"] = await token_in_link(page, federation, "oslo")
        for name, numbers in {"annas-shop": range(36), "oslo": range(72, 75)}.items():
            await federation.join(name, "--data", str(write_photos(shell.folder / f"{name}-photos", numbers)))

        await expect(stages).to_have_text(["has sent", "has not opened the link", "too few photos"])
        await expect(title).to_have_text("Model 1 is ready")
        await expect(page.locator(".owners .here")).to_have_count(2)
        await page.get_by_role("button", name="Make the next model").dblclick()
        await expect(title).to_have_text("Model 2 is ready")
        await expect(page.locator("[data-site=annas-shop]")).to_contain_text("in model 2 · 36 photos")
        assert await problems_of(page) == []
        await federation.sites["annas-shop"].stop()
        async with page.expect_download(timeout=BUILD_MS) as download:
            await page.get_by_role("button", name="Download model (ONNX)").click()
        model = await download.value
        assert model.suggested_filename == "parts-round-2-model.zip"
        assert any(name.endswith(".onnx") for name in zipfile.ZipFile(await model.path()).namelist())
        await expect(page.get_by_role("button", name="Make the next model")).to_be_disabled()
        await expect(page.locator("#run-status")).to_contain_text("It has learned from 36 photos of 1 owner.")
        await page.get_by_role("button", name="End the run").click()
        await page.get_by_role("dialog").get_by_role("button", name="End the run").click()
        await expect(title).to_have_text("The run has ended with model 2")

    events = await federation.until("parts", RunFinished)
    assert [request.round for request in only(RoundStarted, events)] == [1, 2]
    assert events[0].by == "Maria López"
    await check_tokens(federation, lost)


async def check_tokens(federation: Federation, lost: str) -> None:
    """Each site has one valid token, only administrators make more, and the audit trail has each."""
    listed = await federation.shell.run("token", "list")
    assert listed.count(" site ") == 2 * len(federation.tokens)
    assert all(id_of(token) in listed for token in federation.tokens.values())
    audit = await federation.shell.run("site", "audit", "oslo")
    assert (audit.count("invited"), audit.count("revoked")) == (2, 1)
    assert lost not in federation.up.said
    renewal = {"sites": ["lyon"], "address": federation.url}
    async with federation.http(federation.tokens["oslo"]) as site, federation.http() as admin:
        assert (await site.post("/runs/parts/links", json=renewal)).status_code == 403
        assert "not a site of parts" in (await admin.post("/runs/parts/links", json=renewal | {"sites": ["rome"]})).text
