"""A seeded state machine for one visitor of ``<fedbus-client>``, the gateway and the operator.

After each step, the page's list and the server's events must both equal ``Expected``, a plain account of the manual.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from urllib.parse import urlsplit

import numpy as np
from playwright.async_api import Locator, Page, expect

from fedbus.agents.core.learning.integer_sums import UNIT
from fedbus.agents.core.schemas.events import RoundPlanned, UpdateSubmitted
from fedbus.agents.core.schemas.visitors import VISITOR_ROUNDS
from fedbus.agents.core.views.model_choice import CHOICE_EVENTS
from fedbus.class_sums.memory import HeadMemory
from fedbus.class_sums.parts import sender_of
from fedbus.runs.lookup import events_so_far, find_run
from fedbus.runs.undo import go_back, take_out
from fedbus.runs.views.visitors import VisitorsView
from tests.browser.any_page import School
from tests.browser.test_element import button
from tests.browser.test_visitors_in_any_page import RECORDS, part
from tests.support.visitors import Visitor

CLASSES = ("won", "meet")
TEXTS = ("we", "a", "we a")
"""So few that the visitor often repeats one."""
PLACES = 2
SETTLE_S = 60
CAPTIONS = {"arrived": "✓ arrived", "waiting": "not arrived yet", "dropped": "taken out"}
PAGE = """<!doctype html><html lang="en"><title>Visitor</title>
<script type="module" src="installed/client-element.js"></script>
<fedbus-client gateway="{gateway}" token="TOKEN" loading="eager"></fedbus-client>"""
SHOWN = """() => {
  // The page then polls at once, instead of within ten seconds.
  dispatchEvent(new Event('online'));
  const { shadowRoot, state } = document.querySelector('fedbus-client');
  const texts = (row) => ['bdi', 'strong', 'small'].map((tag) => row.querySelector(tag)?.textContent);
  const version = shadowRoot.querySelector('[part~=version]')?.textContent;
  const isReady = Boolean(state?.visitor) && !shadowRoot.querySelector('[part~=download] progress');
  return { rows: [...shadowRoot.querySelectorAll('[part~=example]')].map(texts), version, isReady };
}"""

type Answer = tuple[str, str]
"""A text and its label."""


@dataclass
class Expected:
    """What the browser must keep and send.

    Attributes:
        sent: the answers of each update, by round. The last update of a round counts.
        since: for a kept text, the first round that matters after its answer was given again.
        repeated: the texts that were labelled since the page last reached the gateway.
        dropped, known: the dropped rounds, and those of which the page has heard.
    """

    has_sums: bool
    round: int = 1
    kept: dict[str, str] = field(default_factory=dict)
    sent: dict[int, list[set[Answer]]] = field(default_factory=dict)
    since: dict[str, int] = field(default_factory=dict)
    repeated: set[str] = field(default_factory=set)
    dropped: set[int] = field(default_factory=set)
    known: set[int] = field(default_factory=set)

    def rounds_with(self, answer: Answer) -> set[int]:
        return {number for number, updates in self.sent.items() if any(answer in update for update in updates)}

    def attempts(self, answer: Answer) -> set[int]:
        return {number for number in self.rounds_with(answer) if number >= self.since[answer[0]]}

    def counted(self, dropped: set[int]) -> dict[int, set[Answer]]:
        return {number: updates[-1] for number, updates in self.sent.items() if number not in dropped}

    def state(self, answer: Answer) -> str:
        if any(answer in update for update in self.counted(self.known).values()):
            return "arrived"
        return "dropped" if self.attempts(answer) & self.known else "waiting"

    def give(self, text: str, label: str) -> None:
        if self.kept.get(text) != label:
            self.since[text] = 0
        self.kept[text] = label
        self.repeated.add(text)
        self._renew((text, label))

    def _renew(self, answer: Answer) -> None:
        if self.state(answer) == "dropped":
            self.since[answer[0]] = 1 + max(self.rounds_with(answer))

    def reach_gateway(self) -> None:
        if self.kept:
            self.known = set(self.dropped)
        for text in self.repeated & self.kept.keys():
            self._renew((text, self.kept[text]))
        self.repeated.clear()
        last = self.sent.get(self.round, [set()])[-1]
        update = self._sums(last) if self.has_sums else last or self._training()
        if update and update != last:
            self.sent.setdefault(self.round, []).append(update)

    def _sums(self, last: set[Answer]) -> set[Answer]:
        if any(text not in self.kept for text, _ in last):
            return last
        return {answer for answer in self.kept.items() if answer in last or self.state(answer) == "waiting"}

    def _training(self) -> set[Answer]:
        attempts = {answer: self.attempts(answer) for answer in self.kept.items()}
        return {answer for answer, used in attempts.items() if len(used) < VISITOR_ROUNDS and not used & self.known}

    def at_server(self) -> dict[str, object]:
        counted = self.counted(self.dropped)
        texts = {text for updates in self.sent.values() for update in updates for text, _ in update}
        sizes = {number: [len(update) for update in updates] for number, updates in self.sent.items()}
        labels = Counter(label for update in counted.values() for _, label in update)
        return {"updates": sizes, "new examples": len(texts), "labels": labels if self.has_sums else None}


class Machine:
    """Each method in ``steps`` is one action. ``other`` returns a scripted visitor with a name."""

    def __init__(self, school: School, run: str, other: Callable[[str], Visitor], *, has_sums: bool, seed: int) -> None:
        self.school, self.run, self.other = school, run, other
        self.bus = school.system.bus
        self.random = random.Random(seed)
        self.expected = Expected(has_sums)
        self.dropped_at = {0: set[int]()}
        """For each round with a model, the rounds that this model is without."""
        self.gateway = contextlib.AsyncExitStack()
        self.port = 0
        self.is_online = self.has_model = False
        self.pseudonym = ""
        self.page: Page

    async def start_gateway(self) -> str:
        """Start the page's own gateway, and return the path of a page whose scripts do not depend on that."""
        site = self.school.site
        url = await self.gateway.enter_async_context(self.school.system.gateway(origins=[site.origin], port=self.port))
        self.port, self.is_online = urlsplit(url).port or 0, True
        site.folders["installed/"] = self.school.system.page
        site.texts["machine.html"] = PAGE.format(gateway=url)
        return "machine.html"

    async def play(self, page: Page, steps: int) -> None:
        """Take this many random steps. Then make sure that nothing else was on its way."""
        self.page = page
        await self.check()
        for _ in range(steps):
            step = self.random.choice(self.steps())
            print(step.__name__)
            await step()
            await self.check()
        if not self.is_online:
            await self.toggle_gateway()
            await self.check()
        await self.close_round()
        await self.check()

    def steps(self) -> list[Callable[[], Awaitable[None]]]:
        """Return what is possible now, likelier steps several times."""
        expected = self.expected
        steps = [self.reload, self.toggle_gateway, self.close_round, self.close_round, self.go_back]
        steps += [self.label] * 4 if self.has_model else [self.toggle_gateway]
        if expected.kept:
            steps += [self.change, self.change, self.withdraw, self.delete_all]
        if expected.has_sums and expected.counted(expected.dropped):
            steps += [self.take_out_round, self.take_out_visitor]
        return steps

    # The visitor

    async def label(self) -> None:
        page = self.page
        text, label = self.random.choice(TEXTS), self.random.choice(CLASSES)
        await page.get_by_label("Your text").fill(text)
        await part(page, "ask").click()
        await expect(part(page, "right")).to_be_visible()
        if await part(page, "answer").inner_text() == label:
            await part(page, "right").click()
        else:
            await part(page, "wrong").click()
            await button(part(page, "choices"), label).click()
        if not self.expected.kept:
            await part(page, "agree").click()
        await expect(part(page, "change")).to_be_visible()
        self.expected.give(text, label)

    def _some_row(self) -> tuple[str, Locator]:
        text = self.random.choice(sorted(self.expected.kept))
        return text, part(self.page, "example").filter(has=self.page.get_by_text(text, exact=True))

    async def _confirm(self, name: str) -> None:
        await button(self.page, name).click()
        # The list or the element takes the focus once the change is stored.
        await expect(self.page.locator("[part~=kept]:focus, [part~=box]:focus")).to_be_attached()

    async def change(self) -> None:
        (text, row), label = self._some_row(), self.random.choice(CLASSES)
        await row.locator("[part~=edit]").click()
        await part(self.page, "panel").locator("select").select_option(label)
        await self._confirm("Save")
        self.expected.give(text, label)

    async def withdraw(self) -> None:
        text, row = self._some_row()
        await row.get_by_text("Delete").click()
        await self._confirm("Yes, delete")
        del self.expected.kept[text]

    async def delete_all(self) -> None:
        await button(self.page, "Delete all").click()
        await self._confirm("Yes, delete")
        self.expected.kept.clear()

    async def reload(self) -> None:
        await self.page.reload()
        self.has_model = False

    async def toggle_gateway(self) -> None:
        if self.is_online:
            await self.gateway.aclose()
            self.is_online = False
        else:
            await self.start_gateway()

    # Other visitors and the operator

    async def _open(self, number: int) -> None:
        await self.school.system.events_until(self.run, RoundPlanned, count=number)
        self.expected.round = number

    async def close_round(self) -> None:
        number = self.expected.round
        for place in range(PLACES - (number in self.expected.sent)):
            # Models with equal weights would be one model to the operator.
            assert await self.other(f"other-{number}-{place}").visit(delta=1e-4 * number) == number
        self.dropped_at[number] = set(self.expected.dropped)
        await self._open(number + 1)

    async def go_back(self) -> None:
        earlier, number = await go_back(self.bus, self.run, self.random.choice(sorted(self.dropped_at)))
        self.expected.dropped = self.dropped_at[earlier] | set(range(earlier + 1, number))
        await self._open(number)

    async def take_out_round(self) -> None:
        number = self.random.choice(sorted(self.expected.counted(self.expected.dropped)))
        await take_out(self.bus, self.run, rounds=[number])
        await self._follow_removal({number})

    async def take_out_visitor(self) -> None:
        await take_out(self.bus, self.run, visitors=[self.pseudonym])
        await self._follow_removal(set(self.expected.sent))

    async def _follow_removal(self, rounds: set[int]) -> None:
        expected, interrupted = self.expected, self.expected.round
        if interrupted in expected.sent:
            self.dropped_at[interrupted] = set(expected.dropped)
        expected.dropped = expected.dropped | rounds
        self.dropped_at[interrupted + 1] = set(expected.dropped)
        await self._open(interrupted + 2)

    # The invariant

    async def check(self) -> None:
        """Wait until page and server are as expected."""
        expected = self.expected
        if self.is_online:
            expected.reach_gateway()
        rows = sorted([text, label, CAPTIONS[expected.state((text, label))]] for text, label in expected.kept.items())
        deadline = asyncio.get_running_loop().time() + SETTLE_S
        while True:
            shown = await self.page.evaluate(SHOWN)
            shared, at_server = await self._read_server()
            actual = [sorted(shown["rows"], key=str), at_server]
            wanted = [sorted(rows, key=str), expected.at_server()]
            if self.is_online:
                actual += [shown["isReady"], shown.get("version"), await self._reviewed_round()]
                wanted += [True, f"Version {shared}" if shared else "", expected.round if rows else None]
            if actual == wanted:
                break
            assert asyncio.get_running_loop().time() < deadline, f"{actual} instead of {wanted}, after {expected}"
            await asyncio.sleep(0.05)
        self.has_model |= self.is_online
        if self.is_online:
            await self._check_status([caption for *_, caption in rows])

    async def _reviewed_round(self) -> int | None:
        """Return the round of which the page knows, once it has decided about repeated answers. No text shows that."""
        ledgers = [record for record in await self.page.evaluate(RECORDS) if record.get("entries")]
        if not ledgers or any(entry["isRepeated"] for entry in ledgers[0]["entries"]):
            return None
        return ledgers[0]["round"]

    async def _check_status(self, captions: list[str]) -> None:
        status = part(self.page, "status")
        if CAPTIONS["waiting"] in captions:
            await expect(status).to_contain_text("They wait for the next round")
        elif count := captions.count(CAPTIONS["arrived"]):
            await expect(status).to_contain_text(f"Your {count} answers have" if count > 1 else "Your answer has")
        else:
            await expect(status).not_to_contain_text("arrived")
        if count := captions.count(CAPTIONS["dropped"]):
            await expect(status).to_contain_text(f"taken {count} of your answers out")
        if self.expected.has_sums and self.pseudonym:
            await expect(part(self.page, "pseudonym")).to_contain_text(self.pseudonym)

    async def _read_server(self) -> tuple[int, dict[str, object]]:
        """Return the round of the shared model, and what the server has of the page."""
        view = VisitorsView(await find_run(self.bus, self.run))
        updates: dict[int, list[UpdateSubmitted]] = {}
        for stored in await events_so_far(self.bus, self.run, *CHOICE_EVENTS, UpdateSubmitted):
            data = stored.event.data
            if not isinstance(data, UpdateSubmitted):
                view.fold(data)
            elif data.metrics.platform == "browser":
                view.fold(data)
                updates.setdefault(data.round, []).append(data)
                self.pseudonym = data.client
        sizes = {number: [update.metrics.examples for update in of_round] for number, of_round in updates.items()}
        labels = await self._labels(view, updates.get(view.choice.planned, [])) if self.expected.has_sums else None
        return view.shared_round, {"updates": sizes, "new examples": view.examples.total(), "labels": labels}

    async def _labels(self, view: VisitorsView, of_open_round: list[UpdateSubmitted]) -> Counter[str]:
        """Count the page's labels in the sums of the newest model, and in its update for the open round."""
        sums = view.choice.models[view.choice.newest].sums
        assert sums is not None
        parts = HeadMemory.read(await self.bus.objects.get(sums)).parts
        labels = Counter[str]()
        for own in parts[parts["sender"] == sender_of(self.pseudonym or "nobody")]:
            labels[CLASSES[own["label"]]] += int(own["count"])
        for update in of_open_round[-1:]:
            counts = np.frombuffer(await self.bus.objects.get(update.update), "<i8") // int(UNIT)
            labels.update(dict(zip(CLASSES, counts.tolist(), strict=False)))
        return +labels
