"""A person runs the demo, corrects labels on the page and in the CSV file, and runs the same command again."""

from __future__ import annotations

import csv
import re
import signal
from collections import Counter
from pathlib import Path

import pytest
from playwright.async_api import async_playwright, expect

import fedbus
from fedbus.agents.core.schemas.events import ImagesLabelled
from fedbus.runs.lookup import RECORDING
from fedbus.system.chromium import find_chromium
from tests.commands.conftest import Shell
from tests.commands.test_main_job import BELIEVED, KNOWN, write_classifier, write_photos
from tests.conftest import wait_for
from tests.support.imagenet_names import imagenet_like_names

DEMO = "demo --model vit --data photos --labeller model:teacher --clients native:1 --users 3 --examples 8 --rounds 1"
ON_THE_PAGE, IN_THE_FILE = 1, 2
"""Classes that the labeller gives to no photo."""


def labels_of(out: Path) -> Counter[int | None]:
    events = (event.data for event in fedbus.load_recording(out / RECORDING).events())
    return Counter(label for event in events if isinstance(event, ImagesLabelled) for label in event.labels)


def contents(*folders: Path) -> dict[Path, bytes]:
    return {file: file.read_bytes() for folder in folders for file in folder.rglob("*") if file.is_file()}


async def correct_one_and_undo_another(address: str, name: str) -> None:
    async with async_playwright() as playwright:
        browser = await playwright.chromium.launch(executable_path=find_chromium(), args=["--no-sandbox"])
        page = await browser.new_page()
        await page.goto(address)
        for _ in range(2):
            await page.get_by_label("Find a class").fill(name)
            await page.keyboard.press("Enter")
        await page.locator("#undo").click()
        await expect(page.locator("#progress")).to_contain_text("1 corrected, 0 confirmed", timeout=60_000)
        await expect(page.locator("#saving")).to_have_text("saved", timeout=60_000)


@pytest.mark.timeout(360)
@pytest.mark.usefixtures("programs_with_torch")
async def test_the_same_command_again_trains_with_the_corrections(shell: Shell) -> None:
    async def demo(out: str) -> str:
        running = await shell.start(*DEMO.split(), "--out", out, XDG_CACHE_HOME=str(shell.folder / "cache"))
        assert await running.ended(within_s=240) == 0, running.said
        return running.said

    write_photos(shell.folder / "photos")
    write_classifier(shell.folder / "vit", BELIEVED)
    write_classifier(shell.folder / "teacher", KNOWN)
    names = imagenet_like_names()
    assert "fedbus data labels review labels/photos.csv" in await demo("first")
    untouched = contents(shell.folder / "photos", shell.folder / "first")

    review = await shell.start("data", "labels", "review", "labels/photos.csv")
    await wait_for(lambda: "Ctrl-C" in review.said, within_s=60)
    await correct_one_and_undo_another(re.findall(r"http://\S+", review.said)[0], names[ON_THE_PAGE])
    review.process.send_signal(signal.SIGINT)
    assert await review.ended(within_s=30) == 0, review.said

    path = shell.folder / "labels" / "photos.csv"
    rows = list(csv.reader(path.read_text("utf-8-sig").splitlines()))
    next(row for row in rows if row[3] == "labeller")[1] = names[IN_THE_FILE]
    with path.open("w", newline="", encoding="utf-8") as file:
        csv.writer(file, delimiter=";").writerows(rows)

    assert "2 corrections" in await demo("second")
    assert labels_of(shell.folder / "second") - labels_of(shell.folder / "first") == {ON_THE_PAGE: 1, IN_THE_FILE: 1}
    assert path.read_text("utf-8-sig").count(";person;") == 2
    assert contents(shell.folder / "photos", shell.folder / "first") == untouched
