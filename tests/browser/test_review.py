"""The page on which a person corrects labels, with its own server and on the dashboard."""

from __future__ import annotations

import csv
import json
from collections.abc import AsyncIterator
from pathlib import Path

import httpx2
import pytest
import pytest_asyncio
from playwright.async_api import Browser, Page, expect

from fedbus.agents.core.labels.sources import image_digest
from fedbus.agents.core.schemas.events import ImagesLabelled
from fedbus.agents.runtime.bundled_files import DEFAULT_USERS_DATA
from fedbus.agents.runtime.web import listening
from fedbus.bus.schemas.tokens import new_token
from fedbus.data.dataset import load_dataset
from fedbus.labels import server
from fedbus.labels.label_list import LabelList
from fedbus.labels.server import review_page
from fedbus.sites.photos.review import SiteReview
from fedbus.starting.begin import start_run
from tests.browser.system import TOKEN, whole_system
from tests.browser.test_dashboard import AXE, low_controls, problems_of
from tests.support.label_lists import grouped_photos, listed, random_photos, with_originals
from tests.support.resolving import resolve_choices
from tests.support.site_lists import collection_of, site_page
from tests.support.small_data import few_held_out

pytestmark = pytest.mark.asyncio(loop_scope="session")


@pytest_asyncio.fixture(loop_scope="session")
async def page(chromium: Browser, client_page: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Page]:
    monkeypatch.setattr(server, "PAGE", client_page)
    problems: list[str] = []
    async with await chromium.new_context(viewport={"width": 1280, "height": 800}) as context:
        context.on("weberror", lambda error: problems.append(str(error.error)))
        context.on("console", lambda line: problems.append(line.text) if "Content Security" in line.text else None)
        yield await context.new_page()
    assert problems == []


def rows_of(labels: LabelList) -> list[dict[str, str]]:
    return list(csv.DictReader(labels.path.read_text("utf-8-sig").splitlines()))


async def saved(page: Page, labels: LabelList) -> dict[str, str]:
    """Wait until the page has saved, and return a person's labels in the CSV file, by file."""
    await expect(page.locator("#saving")).to_have_text("saved")
    return {row["file"]: row["label"] for row in rows_of(labels) if row["given_by"] == "person"}


async def shown_files(page: Page) -> list[str]:
    await page.locator(".tile").first.wait_for()
    return list(await page.locator(".tile").evaluate_all("tiles => tiles.map(tile => tile.title)"))


async def by_class(page: Page, address: str) -> None:
    """Open the page with a view whose order is fixed."""
    await page.goto(address)
    await page.get_by_role("button", name="All by class").click()


async def press(page: Page, *keys: str) -> None:
    await expect(page.get_by_role("listbox")).to_be_focused()
    for key in keys:
        await page.keyboard.press(key)


async def test_a_label_gives_a_new_order_and_new_guesses_but_moves_no_photo_in_use(page: Page) -> None:
    labels = await listed(grouped_photos(15))
    async with review_page(labels) as address:
        await page.goto(address)
        before = await shown_files(page)
        assert before == [row["file"] for row in rows_of(labels)]
        await expect(page.locator("#unconfirmed")).to_contain_text("apple, pear, leek")
        pointed_at = page.locator(f".tile[title='{before[7]}']")
        await pointed_at.hover()
        place = await pointed_at.bounding_box()
        for step in range(5):
            files = await shown_files(page)
            await press(page, str(int(Path(files[step]).stem) % 3 + 1))
            await saved(page, labels)
            assert (await shown_files(page))[: step + 2] == files[: step + 2]
        assert await pointed_at.bounding_box() == place
        assert await shown_files(page) != before
        await press(page, "Home")
        carried = sum(row["given_by"] == "similar" for row in rows_of(labels))
        await expect(page.locator(".tile[data-state=carried]")).to_have_count(carried)
        await expect(page.locator("#changes")).to_have_text(f"{carried} guesses changed by your last 5 labels")
        await expect(page.locator("#unconfirmed")).to_contain_text("Every class")


async def test_one_key_or_click_corrects_confirms_or_undoes(page: Page) -> None:
    labels = await listed(random_photos(12))
    tiles = page.locator(".tile")
    async with review_page(labels) as address:
        await page.goto(address)
        await expect(tiles.locator("canvas[data-state=drawn]")).to_have_count(12)
        await expect(page.locator(".list [aria-current=true]")).to_have_text("Unchecked 12")
        assert "token" not in page.url
        await page.get_by_role("button", name="apple 4").click()
        first, second, third, _ = await shown_files(page)
        await press(page, "3")
        await page.locator("#confirm").dblclick()
        await page.locator(".choices").get_by_role("button", name="pear").dblclick()
        assert await saved(page, labels) == {first: "leek", second: "apple", third: "pear"}
        await expect(page.locator("#progress")).to_contain_text("2 corrected, 1 confirmed")

        await page.locator("#undo").click()
        # Caps Lock gives a capital without Shift.
        await press(page, "Control+Z", "Home", "Delete")
        assert await saved(page, labels) == {}
        await press(page, "Control+z", "ArrowRight", " ")
        await expect(page.get_by_role("dialog")).to_contain_text(second)
        for key in ("Enter", "2", "ArrowLeft", "Delete"):
            await page.keyboard.press(key)
        await expect(page.get_by_role("dialog")).to_contain_text(third)
        await page.keyboard.press(" ")
        await expect(page.get_by_role("dialog")).to_be_hidden()
        assert await saved(page, labels) == {first: "leek", second: "apple"}

        # The address has lost its token.
        await page.reload()
        await expect(page.locator(".list [aria-current=true]")).to_have_text("apple 3")
        await page.get_by_role("button", name="Unchecked").click()
        await expect(tiles).to_have_count(10)
        await page.get_by_role("button", name="All by class").click()
        await expect(page.locator(".section")).to_have_text(["apple3", "pear4", "leek5"])

        await page.evaluate(AXE.read_text())
        assert await problems_of(page) == []
        await page.set_viewport_size({"width": 390, "height": 844})
        await page.emulate_media(color_scheme="dark")
        await page.get_by_label("View", exact=True).select_option(label="leek (5)")
        await expect(tiles).to_have_count(5)
        assert await low_controls(page) == []
        assert await problems_of(page) == []
        assert await page.evaluate("document.documentElement.scrollWidth") == 390


async def test_a_wide_photo_is_whole_and_a_phone_shows_all_classes(page: Page, tmp_path: Path) -> None:
    classes = [f"kind of flower {number}" for number in range(6)]
    photos = random_photos(2, classes)
    labels = await listed(photos, classes)
    with_originals(labels, tmp_path / "shop", photos, (900, 300))
    async with review_page(labels) as address:
        await page.goto(address)
        await expect(page.locator(".tile canvas").first).to_have_attribute("height", "107")
        await press(page, " ")
        large = page.get_by_role("dialog").locator("canvas")
        await expect(large).to_have_attribute("width", "900")
        await expect(large).to_have_attribute("height", "300")
        await expect(large).to_have_css("object-fit", "contain")
        await page.keyboard.press("Escape")

        await page.set_viewport_size({"width": 390, "height": 844})
        for name in classes:
            await expect(page.locator(".choices").get_by_role("button", name=name)).to_be_in_viewport(ratio=0.99)
        # These names differ only at their ends.
        is_whole = "label => label.scrollHeight <= label.clientHeight && label.scrollWidth <= label.clientWidth"
        await page.wait_for_function("() => document.querySelector('.tile').clientWidth < 130")
        assert await page.locator(".tile .label").first.evaluate(is_whole)


async def test_holding_the_keys_for_undo_takes_back_one_step(page: Page) -> None:
    labels = await listed(random_photos(3))
    async with review_page(labels) as address:
        await by_class(page, address)
        await press(page, "1", "1")
        for key in ("Control", "z", "z"):
            await page.keyboard.down(key)
        assert await saved(page, labels) == {"train/00.jpg": "apple"}


async def test_enter_has_one_meaning_and_a_search_takes_arrows_and_digits(page: Page) -> None:
    classes = ["leek", "lemon", "2up"]
    labels = await listed(random_photos(3, classes), classes)
    offers_enter = page.get_by_role("button").filter(has_text="Enter")
    async with review_page(labels) as address:
        await by_class(page, address)
        await press(page, "l", "e")
        await expect(offers_enter).to_have_text(["leekEnter"])
        await page.locator(".tile").first.click()
        await expect(offers_enter).to_have_text(["Confirm Enter"])
        await press(page, "l", "e", "ArrowDown", "Enter")
        await press(page, "2", "u", "p", "Enter")
        await press(page, "1")
        assert await saved(page, labels) == {"train/00.jpg": "lemon", "train/01.jpg": "2up", "train/02.jpg": "leek"}


async def test_a_long_list_has_few_tiles_and_typing_finds_a_class(page: Page) -> None:
    classes = [*(f"thing {number}" for number in range(999)), "<b>Äpfel</b>"]
    labels = await listed(random_photos(300, classes, side=8), classes)
    async with review_page(labels) as address:
        await page.goto(address)
        await press(page, "End")
        await expect(page.locator(".tile[aria-selected=true]")).to_be_in_viewport()
        assert await page.locator(".tile").count() < 60
        await page.keyboard.type("apf\n")
        await expect(page.locator(".tile[aria-selected=true] .label")).to_have_text(classes[-1])
        assert await saved(page, labels) == {(await shown_files(page))[-1]: classes[-1]}
        await page.set_viewport_size({"width": 390, "height": 844})
        choices = page.locator(".choices")
        assert await choices.evaluate("list => list.scrollWidth === list.clientWidth && list.clientHeight < 200")


async def test_undo_in_one_tab_keeps_the_later_label_of_another(page: Page) -> None:
    labels = await listed(random_photos(3))
    other = await page.context.new_page()
    async with review_page(labels) as address:
        for tab in (page, other):
            await by_class(tab, address)
        for tab, key in ((page, "2"), (other, "3")):
            await press(tab, key)
            await saved(tab, labels)
        await press(page, "Control+z")
        await expect(page.locator(".last-step")).to_contain_text("not undone")
        await expect(page.locator(".tile .label").first).to_have_text("leek")
        assert await saved(page, labels) == {"train/00.jpg": "leek"}
        await press(other, "1")
        await saved(other, labels)
        await page.evaluate("dispatchEvent(new Event('focus'))")
        await expect(page.locator("#progress")).to_contain_text("2 corrected")


async def test_labels_outlast_a_server_that_ends_and_a_reload_or_a_port_that_is_taken(page: Page) -> None:
    labels = await listed(random_photos(3))
    async with review_page(labels) as address:
        await by_class(page, address)
    await press(page, "2", "3")
    await expect(page.locator("#saving")).to_have_text("2 unsaved")
    await expect(page.locator("#lost code")).to_have_text(labels.review_command)
    page.on("dialog", lambda dialog: dialog.accept())
    await page.goto("about:blank")
    async with review_page(labels) as address:
        await by_class(page, address)
        assert await saved(page, labels) == {"train/00.jpg": "pear", "train/01.jpg": "leek"}
    await press(page, "1")
    await expect(page.locator("#saving")).to_have_text("1 unsaved")
    with listening(server.HOST, httpx2.URL(address).port or 0, hint=""):
        async with review_page(labels) as address:
            await page.get_by_label("New address").fill(address)
            await page.get_by_role("button", name="Continue there").click()
            await page.wait_for_url(address.partition("#")[0])
            assert await saved(page, labels) == {"train/00.jpg": "apple", "train/01.jpg": "leek"}


async def test_unsaved_labels_of_another_list_stay_in_the_address(page: Page) -> None:
    async with review_page(await listed(random_photos(2))) as address:
        await page.goto(f"{address}&unsaved={json.dumps([{'photo': '0' * 16, 'label': 'pear'}])}")
        await expect(page.get_by_role("alert")).to_contain_text("lacks the photos of your unsaved labels")
        assert "pear" in page.url


async def test_only_an_administrator_gets_there_from_the_page_of_a_run(
    page: Page, client_page: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    users = load_dataset(DEFAULT_USERS_DATA)
    images = [*users.images, *load_dataset(few_held_out()).images]
    (tmp_path / "recorded.json").write_text(json.dumps({image_digest(image): "bag" for image in images}))
    monkeypatch.setenv("FEDBUS_LABELS_FILE", str(tmp_path / "recorded.json"))
    choices = {"users": 2, "labelling": {"provider": "recorded"}, "sources": {"held_out": str(few_held_out())}}
    async with whole_system(tmp_path, client_page) as system, system.gateway() as url:
        file = resolve_choices(choices)
        await start_run(system.bus, "shop", file.config, file.sources)
        await system.events_until("shop", ImagesLabelled, count=2)
        admin, record = new_token("admin", note="test")
        await system.bus.tokens.put(record)

        async with httpx2.AsyncClient(headers={"authorization": f"Bearer {TOKEN}"}) as trainer:
            for method, path in (("GET", "labels"), ("POST", "labels"), ("GET", f"labels/{'0' * 16}")):
                assert (await trainer.request(method, f"{url}/runs/shop/{path}")).status_code == 403
        await page.goto(f"{url}/#/runs/shop?token={admin}")
        async with page.context.expect_page() as opened:
            await page.locator("#review-labels").click()
        review = await opened.value
        await expect(review.locator(".section").first).to_have_text(f"bag{2 * file.config.images_per_user}")
        await expect(review.locator(".tile canvas").first).to_have_attribute("data-state", "drawn")
        await review.keyboard.type("coat\n")
        await expect(review.locator("#progress")).to_contain_text("1 corrected")
        labels = LabelList.of_folder(users.manifest.name)
        assert [*(await saved(review, labels)).values()] == ["coat"]
        with labels.opened() as store:
            assert store.port() == httpx2.URL(url).port, "the list's own server gets the browser's unsaved labels"


async def test_at_a_site_test_photos_show_no_guess_and_a_renamed_class_keeps_its_labels(
    page: Page, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    photos = collection_of(tmp_path)
    first = SiteReview(tmp_path, "first", print)
    first.labels(photos)
    async with site_page(tmp_path, caplog) as address:
        await page.goto(address)
        await expect(page.locator("#next-step")).to_contain_text("The next round uses your labels")
        await press(page, "2", "2")
        await page.get_by_role("button", name="Test photos").click()
        await expect(page.locator(".tile .label")).to_have_text(["No label"] * 6)
        await press(page, "Enter", "2", "3")
        await expect(page.locator("#progress b")).to_have_text("2 of 6 labelled")
        await expect(page.locator("#saving")).to_have_text("saved")
        await page.get_by_role("button", name="Unchecked").click()
        await expect(page.locator("#unconfirmed small")).to_contain_text("leek")
        await expect(page.locator("#changes small")).to_have_text("by your last 2 labels")
        given = first.labels(photos)
        assert (list(given.training.values()), sorted(given.tests.values())) == ([1, 1], [1, 2])

        renamed = collection_of(tmp_path, ("apple", "quince", "leek"))
        second = SiteReview(tmp_path, "second", print)
        assert second.labels(renamed).training == {}
        await page.reload()
        await expect(page.locator("#stranded b")).to_have_text("3 of your labels are kept, but not used.")
        await page.get_by_label("New class").select_option("quince")
        await page.get_by_role("button", name="Move").click()
        await expect(page.locator("#stranded")).to_be_hidden()
        await expect(page.locator("#saving")).to_have_text("saved")
        assert second.labels(renamed) == given
        await press(page, "Control+z")
        await expect(page.locator("#stranded")).to_be_visible()
        await expect(page.locator("#saving")).to_have_text("saved")
        assert first.labels(photos) == given
