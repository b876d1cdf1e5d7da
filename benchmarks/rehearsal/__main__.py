"""Give a lesson with real photos, print its accuracies and times, and write a screenshot of each screen."""

from __future__ import annotations

import argparse
import asyncio
from pathlib import Path

from playwright.async_api import Page

from benchmarks.phone_photos import KINDS, photos_of
from benchmarks.rehearsal.steps import give_lesson
from fedbus.lesson.model_folder import default_folder


def camera(thing: str, count: int, phone: int) -> list[bytes]:
    """Return real photos."""
    return photos_of(thing, count, phone=phone)


def main() -> None:
    """Read the arguments, and give the lesson."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.rehearsal", description=__doc__)
    parser.add_argument("things", nargs="+", choices=KINDS, metavar="THING", help=f"two to five of {', '.join(KINDS)}")
    parser.add_argument("--phones", type=int, default=30)
    parser.add_argument("--model", type=Path, default=default_folder())
    parser.add_argument("-o", "--out", type=Path, default=Path("benchmarks/out/lesson"), help="folder for screenshots")
    arguments = parser.parse_args()

    async def photograph(name: str, page: Page) -> None:
        print(name, flush=True)
        await page.screenshot(path=arguments.out / f"{name}.png", animations="disabled")

    outcome = asyncio.run(give_lesson(arguments.model, arguments.things, camera, arguments.phones, photograph))
    print("right answers:", ", ".join(f"{phase} {score:.0%}" for phase, score in outcome.scores.items()))
    print("seconds of the honest rounds:", ", ".join(f"{seconds:.1f}" for seconds in outcome.round_s))


if __name__ == "__main__":
    main()
