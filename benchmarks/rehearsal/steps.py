"""The six steps of a lesson, in the order that the teacher's page suggests."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from playwright.async_api import Page, async_playwright

from benchmarks import needs
from benchmarks.rehearsal.school import FLAG, Camera, School, lesson_command, shown

HONEST_ROUNDS = 3
QUIET_ROUNDS = 1
LOUD_ROUNDS = 2
DEFENDED_ROUNDS = 4
MOST_REPEATS = 20
"""Most further rounds for a saboteur who is late. A round closes without its slowest phones."""
OnScreen = Callable[[str, Page], Awaitable[None]]
"""Gets the name of each screen, and the page while it shows that screen."""


@dataclass
class Outcome:
    """What a lesson has shown.

    Attributes:
        scores: the share of right answers for the test photos, after the last round of each phase.
        round_s: seconds from the teacher's click to the result, for each honest round.
        answers: for each thing, what a phone has said to a new photo of it.
    """

    scores: dict[str, float] = field(default_factory=dict)
    round_s: list[float] = field(default_factory=list)
    answers: dict[str, str] = field(default_factory=dict)


async def rehearse(school: School, link: str, phones: int, on_screen: OnScreen) -> Outcome:
    """Give a lesson from the teacher's link to its deletion."""
    outcome = Outcome()
    rounds = 0

    async def show(name: str, phone: Page | None = None) -> None:
        await on_screen(f"projector-{name}", school.teacher)
        if phone is not None:
            await on_screen(f"phone-{name}", phone)

    async def train(phase: str, count: int) -> None:
        nonlocal rounds
        for _ in range(count):
            rounds = rounds + 1
            began = time.perf_counter()
            outcome.scores[phase] = await school.train(rounds)
            if phase == "honest":
                outcome.round_s.append(time.perf_counter() - began)

    await school.arrive(link)
    await show("0-things")
    await school.press("Open the lesson")
    await school.join(phones)
    first = school.phones[0]
    await shown(first.get_by_text("You are"))
    await show("1-join", first)

    await school.press("Start with photos")
    await school.take_photos()
    await school.add_test_photos()
    await show("2-photos", first)

    await school.press("Next: train")
    await train("honest", HONEST_ROUNDS)
    await shown(first.locator(f"[data-round='{rounds}']"))
    await show("3-train", first)

    await school.press("Next: try it")
    for page, thing in zip(school.phones, school.things, strict=False):
        outcome.answers[thing] = await school.try_photo(page, thing)
    await show("4-try", first)

    await school.press("Next: cheat")
    await school.press("Choose")
    saboteurs = await school.saboteurs()
    await train("quiet", QUIET_ROUNDS)
    await show("5a-quiet", saboteurs[0])
    await school.shout(saboteurs)
    await train("loud", LOUD_ROUNDS)
    for _ in range(MOST_REPEATS):
        if school.cheating[rounds] == "loud":
            break
        await train("loud", 1)
    await show("5b-loud", saboteurs[0])
    # The switch works while the training runs.
    await school.press("Keep training")
    await school.press("Middle value")
    outcome.scores["defended"] = await school.score(rounds + 1 + DEFENDED_ROUNDS)
    await shown(saboteurs[0].get_by_text("The class ignored you"))
    await show("5c-defended", saboteurs[0])

    await school.teacher.get_by_role("navigation").get_by_role("button", name="end").click()
    await shown(first.get_by_text("What left your phone?"))
    await show("6a-end", first)
    await school.delete()
    await shown(first.get_by_text("The lesson is over"))
    await show("6b-deleted", first)
    return outcome


async def give_lesson(model: Path, things: Sequence[str], camera: Camera, phones: int, on_screen: OnScreen) -> Outcome:
    """Start ``fedbus lesson`` and Chromium, and give a lesson."""
    async with lesson_command(model) as link, async_playwright() as playwright:
        browser = await playwright.chromium.launch(executable_path=needs.chromium(), args=["--no-sandbox", FLAG])
        school = School(browser, things, camera)
        outcome = await rehearse(school, link, phones, on_screen)
        await school.close()
        await browser.close()
    return outcome
