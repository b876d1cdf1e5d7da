"""Time engines and libraries, the contenders, in turn on the same model, after comparing their steps with torch's."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import numpy as np
from numpy.typing import NDArray
from playwright.sync_api import Page

from benchmarks.steps.browser import BrowserContender, UnsupportedCaseError
from benchmarks.steps.cases import Case, Work, describe_for_browsers, prepared
from benchmarks.steps.contenders import CheckedSteps, Contender, NativeContender, Torch, checked_steps, native
from fedbus.agents.runtime.engines import engines
from fedbus.artifacts.building.step.parity_check import FLOAT16_TOLERANCE
from fedbus.bus.errors import FedbusError

WASM = "browser ort-wasm"
TENSORFLOW = "browser tfjs-wasm"
TENSORFLOW_SLOW = "browser tfjs-cpu"
WARM_MS, TURN_MS = 1_500.0, 300.0
"""Milliseconds of warm-up and of each measurement. Browsers optimise code only after it has run for a while."""
ENOUGH_S = 60.0
"""Seconds after which no further measurement starts, because one step of a slow contender can take ten seconds."""
TOLERANCE = 1e-3
"""Largest relative difference from torch in losses and parameters. Summing float32 values in another order changes them
by about 1e-6."""


class DisagreementError(Exception):
    """A contender's losses or parameters differ from torch's."""


@dataclass(frozen=True)
class Outcome:
    """Milliseconds of each contender's fastest repetition of the case, and why others could not be measured."""

    case: str
    times: dict[str, float]
    reasons: dict[str, str]


def compare(case: Case, page: Page, out: Path, *, turns: int, threads: int, browser: Sequence[str]) -> Outcome:
    """Time a case on one thread, and the engine ort-wasm also on `threads` threads.

    `browser` are the names of the engines and libraries to run in the browser.

    Raises:
        DisagreementError: a contender's losses or parameters differ from torch's.
    """
    work = prepared(case, out)
    reference = Torch(work)
    losses = checked_steps(reference, work)
    expected = reference.parameters()
    describe_for_browsers(work, expected)
    contenders: dict[str, Contender] = {"torch": NativeContender(work, reference, expected)}
    reasons: dict[str, str] = {}
    # This ends the workers of the previous case.
    page.reload()
    for name, open_contender in _contenders(work, expected, page, threads, browser):
        if name == TENSORFLOW_SLOW and TENSORFLOW in contenders:
            continue
        try:
            contender = open_contender()
            checked = contender.check()
        except (FedbusError, UnsupportedCaseError) as error:
            reasons[name] = str(error)
            continue
        # The browser's engine `ort-webgpu-half` computes in float16.
        tolerance = FLOAT16_TOLERANCE if name.endswith("-half") else TOLERANCE
        check_agreement(f"{name}, {case.name}", checked, losses, tolerance)
        contenders[name] = contender
    for contender in contenders.values():
        contender.turn(WARM_MS)
    measured = list[dict[str, float]]()
    started = time.monotonic()
    while len(measured) < turns and time.monotonic() - started < ENOUGH_S:
        measured.append({name: min(contender.turn(TURN_MS)) for name, contender in contenders.items()})
    return Outcome(case.name, {name: min(turn[name] for turn in measured) for name in contenders}, reasons)


def _contenders(
    work: Work, expected: NDArray[np.float32], page: Page, threads: int, browser: Sequence[str]
) -> Iterator[tuple[str, Callable[[], Contender]]]:
    """Yield the name of every contender except torch, and a function that opens it.

    TensorFlow.js's slow backend comes last, because it is needed only if the fast one cannot train the case.
    """
    for name in engines():
        yield f"native {name}", partial(_open_native, work, name, expected)
    for name in sorted(browser, key=lambda name: (f"browser {name}" == TENSORFLOW_SLOW, name)):
        yield f"browser {name}", partial(BrowserContender, page, work, name, 1)
    if threads > 1 and "ort-wasm" in browser:
        yield f"{WASM}, {threads} threads", partial(BrowserContender, page, work, "ort-wasm", threads)


def _open_native(work: Work, name: str, expected: NDArray[np.float32]) -> NativeContender:
    return NativeContender(work, native(work, name), expected)


def check_agreement(name: str, checked: CheckedSteps, losses: Sequence[float], tolerance: float = TOLERANCE) -> None:
    """Raise DisagreementError unless the losses and parameters equal torch's within the tolerance."""
    pairs = zip(checked.losses, losses, strict=True)
    # Python's max drops values that are not numbers.
    error = float(np.max([abs(loss - expected) / abs(expected) for loss, expected in pairs]))
    if not (error <= tolerance and checked.error <= tolerance):
        raise DisagreementError(f"{name}: losses differ from torch's by {error:.1e}, parameters by {checked.error:.1e}")
