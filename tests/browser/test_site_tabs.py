"""Three owners with only a browser, each on a day of their own, and a site with Python train one model."""

from __future__ import annotations

import contextlib
import re
import zipfile
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from playwright.async_api import Browser, expect

from fedbus.agents.core.schemas.events import UserJoined
from tests.browser.test_dashboard import AXE, problems_of
from tests.browser.test_sites_page import shell as shell
from tests.chaos.proxy import Proxy, proxy
from tests.commands.conftest import Shell
from tests.commands.photo_federation import PhotoFederation
from tests.support.photo_sites import CLASSES, PERIOD, class_of, is_rare, write_photos, write_teacher
from tests.support.recorded_traffic import Traffic
from tests.support.site_tab import PHONE, WAIT_MS, SiteTab, link_of
from tests.support.tab_traffic import Secrets, check_secrets_stay, messages_in, sums_in

pytestmark = [pytest.mark.asyncio(loop_scope="session"), pytest.mark.large]
NAMES = dict(zip(CLASSES, ("<img src=red>", "=lime", "blue"), strict=True))
"""The run's name for each colour."""
PHOTOS = {
    "bern": range(36),
    "anna": range(100, 140),
    # Each rare colour fills a group, so that its labels show in the sums.
    "ben": [number for number in range(192, 312) if is_rare(number) or number % PERIOD < len(CLASSES)],
    "carla": range(396, 436),
}
HOSTILE_FILE = '=cmd|"<svg onload=alert(2)>",-0203.png'
WATCH_ENCODER = """{
  const post = Worker.prototype.postMessage;
  window.encoded = 0;
  Worker.prototype.postMessage = function (message, ...rest) {
    const send = () => post.call(this, message, ...rest);
    if (message?.method !== 'encode') return send();
    const isFirst = window.encoded === 0;
    window.encoded += message.values[0].length;
    if (!window.isSlow) send();
    else if (isFirst) setTimeout(send, 1100);
  };
}"""
"""Counts the photos that pass the encoder. With ``isSlow``, only the first do, and so late that they are stored."""


def true_class(file: str) -> str:
    return NAMES[class_of(file)]


@dataclass
class Owner:
    """A tab, and the proxy through which all its traffic goes."""

    tab: SiteTab
    network: Proxy
    link: str
    token: str

    @property
    def traffic(self) -> Traffic:
        return Traffic.of(self.network.passed)

    def check_nothing_has_left(self) -> None:
        messages = messages_in(self.traffic, self.token)
        assert {kind for kind, _ in messages} <= {"hello", "ping", "leave", "/site/joined"}
        assert {fields.get("problem") for kind, fields in messages if kind == "/site/joined"} <= {"undecided"}

    async def check_traffic(self, uploads: int) -> None:
        messages_in(self.traffic, self.token)
        assert len(sums_in(self.traffic)) == uploads
        check_secrets_stay(self.traffic, await Secrets.of(self.tab.page), ["-album", NAMES["red"]])


@contextlib.asynccontextmanager
async def day_of(name: str, federation: PhotoFederation, browser: Browser, **options: Any) -> AsyncIterator[Owner]:
    token = federation.tokens[name]
    async with proxy(federation.url.removeprefix("http://")) as network, SiteTab.of(browser, **options) as tab:
        network.keeps = True
        addresses: list[str] = []
        tab.page.context.on("request", lambda request: addresses.append(request.url))
        tab.page.on("websocket", lambda socket: addresses.append(socket.url))
        tab.page.on("dialog", lambda dialog: tab.errors.append(f"a script has opened a dialog: {dialog.message}"))
        await tab.page.add_init_script(WATCH_ENCODER)
        yield Owner(tab, network, link_of(f"http://{network.address}", token), token)
        assert {re.match(r"\w+://([^/]+)", address)[1] for address in addresses} == {network.address}
        assert token not in tab.page.url
    assert token not in federation.up.said


async def check_looks(tab: SiteTab) -> None:
    """The step is accessible, fits the screen, and has made no element of a name."""
    await tab.page.evaluate(AXE.read_text())
    assert await problems_of(tab.page) == []
    assert await tab.page.evaluate("document.documentElement.scrollWidth <= innerWidth")
    await expect(tab["main img, main svg"]).to_have_count(0)


async def with_a_reload_at_each_step(owner: Owner, album: Path, federation: PhotoFederation) -> None:
    tab = owner.tab
    await tab.page.goto(owner.link)
    await tab["#no-run"].wait_for()
    teacher = write_teacher(federation.folder / "other-teacher", [*NAMES.values()])
    await federation.start("parts", "--classes", ",".join(NAMES.values()), "--model", str(teacher))
    await expect(tab["#classes li"]).to_have_text([*NAMES.values()])
    await federation.until("parts", UserJoined, user="anna", problem="undecided")

    await tab.page.evaluate("window.isSlow = true")
    await tab.begin_pass(album)
    await tab["#guesses canvas[data-state=drawn]"].first.wait_for()
    await expect(tab["#pass-progress"]).to_contain_text("of 40 photos")
    await tab.reload("photos")
    await expect(tab["#unfinished"]).to_contain_text("choose them again")
    done = int((await tab["#photo-count"].inner_text()).split()[0])
    await tab.choose(album)
    assert 0 < done == 40 - await tab.page.evaluate("encoded")

    labelled = await tab.label(6, true_class)
    await tab.reload("label")
    await expect(tab["#label-count"]).to_contain_text("6 of 20 labels")
    await tab.go("photos")
    await tab.choose(album)
    assert await tab.page.evaluate("encoded") == 0
    await tab.go("send")
    await tab.reload("send")
    await expect(tab["#outlook"]).to_contain_text("without asking you again", timeout=WAIT_MS)
    await expect(tab["#approve"]).to_be_in_viewport(ratio=1)
    owner.check_nothing_has_left()
    await tab["#approve"].dblclick()
    first = await tab.model()
    await tab.reload("model")
    assert await tab.model() == first

    # Labels go on through an outage, and leave after it.
    await tab.go("label")
    owner.network.refusing = True
    owner.network.cut()
    await tab["#offline"].wait_for()
    labelled += await tab.label(2, true_class)
    await expect(tab["#send-news"]).to_have_text("Send 2 new labels")
    await tab.send_news()
    owner.network.refusing = False
    assert await tab.model() > first
    labels = {row["file"]: row["your_label"].lstrip("'") for row in await tab.predictions() if row["your_label"]}
    assert labels == {file: true_class(file) for file in labelled}
    await owner.check_traffic(uploads=2)


async def straight_through_on_a_phone(owner: Owner, album: Path) -> None:
    tab = owner.tab
    (album / "photo-0203.png").rename(album / HOSTILE_FILE)
    (album / "<img src=y>.jpg").write_bytes(b"no photo")
    await tab.open(owner.link)
    await check_looks(tab)
    await tab.choose(sorted(album.iterdir()))
    await expect(tab["#notes-on-files"]).to_contain_text("1 file could not be read")
    await tab.label(20, true_class)
    await check_looks(tab)
    owner.check_nothing_has_left()
    await tab.approve()
    await tab.model()
    assert tab.clicks == 23

    await check_looks(tab)
    await expect(tab["#conflicts"]).to_contain_text("of your")
    rows = await tab.predictions()
    # A spreadsheet takes a cell with a leading apostrophe for text.
    assert {row["class"] for row in rows} == {NAMES["red"], "'=lime", "blue"}
    assert f"'{HOSTILE_FILE}" in {row["file"] for row in rows}
    await tab.go("send")
    await tab.click("#sent-log > summary")
    await expect(tab["#sent-log"]).to_contain_text("Your summary")
    await check_looks(tab)
    await tab.go("photos")
    await expect(tab["#unreadable li"]).to_have_text("<img src=y>.jpg")
    await check_looks(tab)
    await owner.check_traffic(uploads=1)


async def with_folders_and_few_photos_at_first(owner: Owner, album: Path, further: Path) -> int:
    tab = owner.tab
    await tab.open(owner.link)
    await tab.choose(sorted(album.iterdir())[:4])
    await tab.go("send")
    await tab["#too-few"].wait_for()
    await expect(tab["#approve"]).to_have_count(0)
    (album / "blue").mkdir()
    for file in sorted(album.glob("*.png"))[4:]:
        if class_of(file) == "blue":
            file.rename(album / "blue" / file.name)
    await tab.go("photos")
    await tab.choose(album)
    assert await tab.page.evaluate("encoded") == 40
    owner.check_nothing_has_left()
    await tab.approve()
    number = await tab.model()

    # The labels of the other owners have corrected the teacher.
    rows = await tab.predictions()
    mistakes = [row for row in rows if row["class"].lstrip("'") != true_class(row["file"])]
    assert len(rows) == 44, "four photos were chosen under two paths"
    assert len(mistakes) < sum(map(is_rare, PHOTOS["carla"]))
    assert {row["your_label"] for row in rows if "/blue/" in row["file"]} == {"blue"}
    new_photos = sorted(further.iterdir())
    (further / "invoice.pdf").write_bytes(b"%PDF-1.7")
    await tab["#trying input"].set_input_files(sorted(further.iterdir()))
    await expect(tab["#trying li b"]).to_have_text([true_class(file.name) for file in new_photos])
    await expect(tab["#trying .not-read"]).to_contain_text("invoice.pdf")
    assert any(name.endswith(".onnx") for name in zipfile.ZipFile(await tab.save("model")).namelist())
    await owner.check_traffic(uploads=1)
    return number


@pytest.mark.timeout(600)
async def test_three_tabs_and_a_python_site_make_one_model_and_send_only_sums(chromium: Browser, shell: Shell) -> None:
    federation = await PhotoFederation.with_photos(shell, **PHOTOS)
    albums = {name: shell.folder / federation.data_of(name) for name in PHOTOS}
    await federation.join("bern")

    async with day_of("anna", federation, chromium) as anna:
        await with_a_reload_at_each_step(anna, albums["anna"], federation)
    async with day_of("ben", federation, chromium, color_scheme="dark", **PHONE) as ben:
        await straight_through_on_a_phone(ben, albums["ben"])
    async with day_of("carla", federation, chromium) as carla:
        further = write_photos(shell.folder / "further", range(504, 507))
        number = await with_folders_and_few_photos_at_first(carla, albums["carla"], further)

    model = await federation.model("parts", number)
    assert sorted(model.head.sites) == sorted(PHOTOS)
    await federation.has_model("bern", "parts", number)
