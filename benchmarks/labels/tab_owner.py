"""Start a run with the real commands, and act as its owners on the real page in Chromium."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from playwright.async_api import Locator, async_playwright

from benchmarks import needs
from benchmarks.labels.sets import Photos
from benchmarks.labels.site_speed import FEDBUS, seconds_of
from fedbus.system.chromium import FLAGS, WIDE_VECTORS
from tests.support.site_tab import LAPTOP, SiteTab, link_of

LABELS = 20
_OF_THE_LINK = 1
_IN_THE_DIALOG = 3
"""The clicks that no driver can make: on the folder, on "Upload", and on Chromium's question whether to go on."""
_WATCH_LABELS = """{
  const drawn = () => new Promise((end) => requestAnimationFrame(() => setTimeout(() => end(performance.now()))));
  const post = Worker.prototype.postMessage;
  const pending = [];
  let onAdvice = null;
  Worker.prototype.postMessage = function (message, ...rest) {
    if (message?.modules) {
      this.addEventListener('message', ({ data }) => {
        if ('answer' in data || 'raised' in data) pending.shift()?.();
      });
    } else if (message?.json !== undefined) pending.push(message.method === 'advise' ? onAdvice : null);
    post.call(this, message, ...rest);
  };
  const time = ({ target, timeStamp }) => {
    if (!target.closest('.choices button')) return;
    const lastStep = () => document.querySelector('.last-step')?.textContent;
    const before = lastStep();
    const shown = new Promise((end) => {
      const observer = new MutationObserver(() => {
        if (lastStep() === before) return;
        observer.disconnect();
        end(drawn());
      });
      observer.observe(document.body, { subtree: true, childList: true, characterData: true });
    });
    const ordered = new Promise((end) => (onAdvice = () => end(drawn())));
    window.delays = Promise.all([shown, ordered]).then((ends) => ends.map((end) => (end - timeStamp) / 1000));
  };
  addEventListener('click', time, { capture: true });
}"""
"""Gives ``window.delays`` for each label. Python's worker answers its calls in their order."""
_IS_IN_VIEW = """(button) => {
  const { x, y, width, height } = button.getBoundingClientRect();
  return button.contains(document.elementFromPoint(x + width / 2, y + height / 2));
}"""
_SCROLL = """(button) => {
  let box = button.parentElement;
  while (box && box.scrollTop + box.clientHeight >= box.scrollHeight - 1) box = box.parentElement;
  if (!box) throw new Error(`scrolling does not show the class ${button.textContent}`);
  box.scrollBy({ top: box.clientHeight - button.offsetHeight, behavior: 'instant' });
}"""


class Invitation(NamedTuple):
    """What a site's link is made of."""

    gateway: str
    token: str


class Delays(NamedTuple):
    """The seconds from a click on a class until the frame with the label is drawn, and that with the new order."""

    label_s: float
    order_s: float


@contextmanager
def run_of(name: str, sites: int, classes: Sequence[str], model: Path | None = None) -> Iterator[list[Invitation]]:
    """Invite sites to a new run of the server in the present folder. ``model`` takes the place of SigLIP 2."""
    names = [f"{name}-{number}" for number in range(sites)]
    printed = subprocess.check_output([*FEDBUS, "site", "invite", *names], text=True)
    start = ["run", "start", "--name", name, "--sites", ",".join(names), "--classes", ",".join(classes)]
    if model is None:
        seconds_of(start)
    else:
        # The build of a temporary model must not stay in the user's cache.
        seconds_of([*start, "--model", str(model)], env=os.environ | {"XDG_CACHE_HOME": str(Path.cwd() / "cache")})
    yield [Invitation(*found) for found in re.findall(r"join (\S+) --token (\S+)", printed)]
    seconds_of(["run", "cancel", name])


def write_album(photos: Photos, folder: Path) -> dict[str, str]:
    """Copy photos into a folder, under names that tell no class. Return the class of each name, in their order."""
    folder.mkdir()
    names = {photo: f"{number:05}{photo.suffix}" for number, photo in enumerate(photos)}
    for photo, name in names.items():
        shutil.copyfile(photo, folder / name)
    return {name: photos[photo] for photo, name in names.items()}


@dataclass
class Owner:
    """``truth`` has the class of each file's name, and ``labelled`` the names in the order of their labels."""

    tab: SiteTab
    truth: Mapping[str, str]
    labelled: list[str] = field(default_factory=list)
    delays: list[Delays] = field(default_factory=list)
    scrolls: int = 0

    @property
    def clicks(self) -> int:
        """All clicks so far. Scrolling by the height of the list of classes counts as one."""
        return _OF_THE_LINK + _IN_THE_DIALOG + self.tab.clicks + self.scrolls

    async def choose(self, album: Path) -> None:
        """Choose a folder, and wait until the review shows its photos."""
        await self.tab.choose(album.resolve(), timeout_ms=0)

    async def label(self) -> None:
        """Give the true classes to the photos that the page offers, each time after the new order has arrived."""
        tab = self.tab
        for _ in range(LABELS):
            name = Path(await tab[".panel .file"].text_content() or "").name
            text = tab.page.get_by_text(self.truth[name], exact=True)
            await self._scroll_to(tab[".panel .choices button"].filter(has=text))
            await tab.label(1, lambda file: self.truth[Path(file).name])
            self.delays.append(Delays(*await tab.page.evaluate("window.delays")))
            self.labelled.append(name)

    async def _scroll_to(self, button: Locator) -> None:
        while not await button.evaluate(_IS_IN_VIEW):
            await button.evaluate(_SCROLL)
            self.scrolls += 1


@asynccontextmanager
async def owner_of(invitation: Invitation, truth: Mapping[str, str]) -> AsyncIterator[Owner]:
    """Open a link in a new Chromium. Its profile is on the disk, because a private one would store all in memory."""
    with tempfile.TemporaryDirectory(dir=Path.cwd()) as profile:
        async with async_playwright() as playwright:
            flags = [flag for flag in FLAGS if flag != WIDE_VECTORS]
            context = await playwright.chromium.launch_persistent_context(
                profile, executable_path=needs.chromium(), args=flags, chromium_sandbox=os.geteuid() != 0, **LAPTOP
            )
            async with context:
                await context.add_init_script(_WATCH_LABELS)
                tab = SiteTab.on(context.pages[0])
                await tab.open(link_of(*invitation))
                yield Owner(tab, truth)
                if tab.errors:
                    raise SystemExit(f"the page has thrown {tab.errors[0]}")
