"""Compare lines, size and speed of fedbus-client, TensorFlow.js and jax-js for one CNN, in Chromium without a GPU.

Each library first trains for all epochs. Then the libraries alternate in short visits, and the table gives the medians.
The command exits with 1 if fedbus-client cannot train, or if the losses or the accuracy of a library are not PyTorch's.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median

from playwright.async_api import async_playwright
from rich.console import Console
from rich.table import Table

from benchmarks import needs
from benchmarks.any_page import sites
from benchmarks.any_page.browser import PageError, Visit, visit
from benchmarks.any_page.sites import OURS
from benchmarks.any_page.task import ACCURACY_TOLERANCE, LOSS_TOLERANCE, Reference, prepare
from benchmarks.common import write
from fedbus.system.chromium import FLAGS

MBIT_S = 50
SPEED = "examples a second"
SPEED_ISOLATED = "examples a second, isolated"
ACCURACY = "held-out accuracy"
LOSS_ERROR = "largest difference from PyTorch's first losses"


@dataclass
class Visits:
    """The visits of one library: the whole training, and short ones without isolation, with it, and on a slow link."""

    whole: Visit
    plain: list[Visit] = field(default_factory=list)
    isolated: list[Visit] = field(default_factory=list)
    slow: list[Visit] = field(default_factory=list)

    def figures(self, reference: Reference) -> dict[str, float]:
        """Return the library's column of the table."""
        sizes = dict.fromkeys(("JavaScript", "engine", "model"), 0)
        for path, size in self.whole.downloads.items():
            sizes["model" if path.startswith("cnn/") else "engine" if path.endswith(".wasm") else "JavaScript"] += size
        return {
            **{f"{part}, kB": size / 1000 for part, size in sizes.items()},
            "first step, s": median(measured.times[0] for measured in self.plain) / 1000,
            f"first step at {MBIT_S} Mbit/s, s": median(measured.times[0] for measured in self.slow) / 1000,
            SPEED: median(measured.speed for measured in self.plain),
            SPEED_ISOLATED: median(measured.speed for measured in self.isolated),
            "longest block, ms (0: below 50)": median(max(measured.blocks, default=0) for measured in self.plain),
            "longest block, isolated, ms": median(max(measured.blocks, default=0) for measured in self.isolated),
            ACCURACY: self.whole.accuracy or 0,
            LOSS_ERROR: reference.loss_error(self.whole.losses),
        }

    def disagreements(self, reference: Reference) -> Iterator[str]:
        """Yield each way in which the visits differ from PyTorch."""
        if len(self.whole.losses) != len(reference.losses):
            yield f"{len(self.whole.losses)} steps instead of {len(reference.losses)}"
        if abs((self.whole.accuracy or 0) - reference.accuracy) > ACCURACY_TOLERANCE:
            yield f"the accuracy is {self.whole.accuracy}, and PyTorch's is {reference.accuracy:.3f}"
        for measured in (self.whole, *self.plain, *self.isolated):
            if not (error := reference.loss_error(measured.losses)) <= LOSS_TOLERANCE:
                yield f"a loss differs from PyTorch's by {error:.2g}"


async def race(folders: Mapping[str, Path], repeat: int, seconds: float) -> tuple[dict[str, Visits], dict[str, str]]:
    """Return the visits of each library that can train the CNN, and the error of each other one."""
    results = {}
    errors = {}
    async with (
        async_playwright() as playwright,
        await playwright.chromium.launch(
            executable_path=needs.chromium(), args=FLAGS, chromium_sandbox=os.geteuid() != 0
        ) as browser,
    ):
        for name, site in folders.items():
            print(f"training with {name}", flush=True)
            try:
                results[name] = Visits(await visit(browser, site))
            except PageError as error:
                errors[name] = str(error)
        for turn in range(1, repeat + 1):
            print(f"repetition {turn} of {repeat}", flush=True)
            for name, visits in results.items():
                visits.plain.append(await visit(browser, folders[name], seconds=seconds))
                visits.isolated.append(await visit(browser, folders[name], seconds=seconds, isolated=True))
                visits.slow.append(await visit(browser, folders[name], seconds=0, mbit_s=MBIT_S))
    return results, errors


def main() -> None:
    """Build the sites, measure them, print the table, and write ``benchmarks/out/any_page.json``."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.any_page", description=__doc__)
    parser.add_argument("--epochs", type=int, default=1, help="epochs of the whole training; default: 1")
    parser.add_argument("--repeat", type=int, default=3, help="short visits of each kind; default: 3")
    parser.add_argument("--seconds", type=int, default=4, help="training time of a short visit; default: 4")
    arguments = parser.parse_args()
    if min(vars(arguments).values()) < 1:
        parser.error("each number must be at least 1")
    sites.install()
    reference = prepare(sites.PUBLIC, arguments.epochs)
    folders = {name: sites.bundle(name) for name in sites.SOURCES}
    results, errors = asyncio.run(race(folders, arguments.repeat, arguments.seconds))
    for name, error in errors.items():
        print(f"{name} cannot train the CNN: {error}")
    if OURS in errors:
        sys.exit(1)
    columns = {name: {"lines": sites.lines(name), **visits.figures(reference)} for name, visits in results.items()}
    for column in columns.values():
        column |= {f"{row}: {OURS} to this": columns[OURS][row] / column[row] for row in (SPEED, SPEED_ISOLATED)}
    table = Table("", *columns, caption=f"PyTorch's accuracy is {reference.accuracy:.3f}.")
    for row in columns[OURS]:
        table.add_row(row, *(f"{column[row]:,.{'0f' if column[row] >= 100 else '3g'}}" for column in columns.values()))
    Console().print(table)
    details = {
        name: {
            "downloads": visits.whole.downloads,
            SPEED: [measured.speed for measured in visits.plain],
            SPEED_ISOLATED: [measured.speed for measured in visits.isolated],
        }
        for name, visits in results.items()
    }
    content = {"results": columns, "errors": errors, "pytorch_accuracy": reference.accuracy, "details": details}
    write("any_page", {**vars(arguments), **content})
    problems = [f"{name}: {text}" for name, visits in results.items() for text in visits.disagreements(reference)]
    if problems:
        sys.exit("\n".join(problems))


if __name__ == "__main__":
    main()
