"""Measure the memory of a tab with many photos, and how long a label takes there.

Memory is the proportional set size of the tab's process, which has all its workers, with the pages of files. It is read
every 0.1 s. Chromium's other processes, which also do the storing, are in a second figure.

Passing thousands of photos through SigLIP 2 takes a quarter of an hour. So the large tab's encoder is NOT SigLIP 2, but
a random one with a single layer and the same input and features, which needs torch. Two tabs with few photos show what
this leaves out: one has that encoder and small photos, and one has SigLIP 2 and photos of 12 megapixels. The figure to
compare with the goal adds the largest difference between the two in any step to the large tab's peak.
"""

from __future__ import annotations

import threading
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from itertools import islice
from pathlib import Path
from statistics import median
from time import monotonic
from typing import NamedTuple

import psutil

from benchmarks.common import Value, report
from benchmarks.labels.phone_photos import write_phone_photos
from benchmarks.labels.sets import SETS, Photos
from benchmarks.labels.size import write_small_encoder
from benchmarks.labels.tab_owner import Delays, owner_of, run_of, write_album

_FEW = 30
_SAMPLE_S = 0.1
_SMALL_ENCODER = Path("encoder")


class Steps:
    """The peaks of the memory in each step in bytes, of the tab and of the whole browser, and each step's seconds."""

    def __init__(self) -> None:
        self.tab = Counter[str]()
        self.browser = Counter[str]()
        self.seconds: dict[str, float] = {}

    @contextmanager
    def measuring(self, step: str) -> Iterator[None]:
        """Measure the block as a step."""
        ended = threading.Event()

        def watch() -> None:
            while not ended.wait(_SAMPLE_S):
                self._read(step)

        began = monotonic()
        (watcher := threading.Thread(target=watch)).start()
        try:
            yield
        finally:
            ended.set()
            watcher.join()
        self._read(step)
        self.seconds[step] = monotonic() - began
        print(f"{step}: {self.seconds[step]:.1f} s, {self.tab[step] / 1e9:.2f} GB", flush=True)

    def _read(self, step: str) -> None:
        tab = browser = 0
        for process in psutil.Process().children(recursive=True):
            # It may have ended meanwhile.
            with suppress(psutil.NoSuchProcess):
                if "chrom" in process.name().lower():
                    browser += (share := process.memory_full_info().pss)
                    tab += share if "--type=renderer" in " ".join(process.cmdline()) else 0
        self.tab[step] = max(self.tab[step], tab)
        self.browser[step] = max(self.browser[step], browser)


class Job(NamedTuple):
    """What one tab has taken from the choice of its folder to the shared model."""

    steps: Steps
    delays: Sequence[Delays]


async def job_of(name: str, photos: Photos, classes: Sequence[str], model: Path | None = None) -> Job:
    """Let the only owner of a new run pass the photos, label some, send, and get the model."""
    print(f"the {name} tab has {len(photos):,} photos", flush=True)
    truth = write_album(photos, Path(name))
    steps = Steps()
    with run_of(name, 1, classes, model) as (invitation,):
        async with owner_of(invitation, truth) as owner:
            with steps.measuring("pass"):
                await owner.choose(Path(name))
            with steps.measuring("labelling"):
                await owner.label()
            with steps.measuring("sending"):
                await owner.tab.approve()
                await owner.tab["#shared-model, #send-problem"].first.wait_for(state="attached", timeout=0)
            with steps.measuring("model"):
                await owner.tab.model()
    return Job(steps, owner.delays)


def many_photos(clones: Path, count: int) -> Photos:
    """Return photos of fruit and vegetables, and of flowers if those are too few."""
    parts = (part for name in ("shop", "flowers") for part in SETS[name].read(SETS[name].clone_in(clones)))
    photos = dict(islice((pair for part in parts for pair in part.items()), count))
    if len(photos) < count:
        raise SystemExit(f"The sets have only {len(photos):,} photos.")
    return photos


async def left_out(photos: Photos, classes: Sequence[str]) -> tuple[int, Job]:
    """Return the bytes that SigLIP 2 and photos of 12 megapixels add, and the job with them."""
    few = dict(islice(photos.items(), _FEW))
    enlarged = dict(zip(write_phone_photos([*few], len(few), Path("enlarged")), few.values(), strict=True))
    small = await job_of("small", few, classes, _SMALL_ENCODER)
    real = await job_of("real", enlarged, classes)
    return max((real.steps.tab - small.steps.tab).values(), default=0), real


def _gigabytes(peaks: Mapping[str, int]) -> str:
    return ", ".join(f"{step} {peak / 1e9:.2f}" for step, peak in peaks.items())


async def report_size(clones: Path, count: int, *, has_real_encoder: bool) -> None:
    """Report the memory and the delays of a label."""
    photos = many_photos(clones, count)
    classes = sorted(set(photos.values()))
    facts: dict[str, Value] = {"photos": count, "classes": len(classes)}
    memory: dict[str, Value] = {}
    added = 0
    if has_real_encoder:
        facts["encoder"] = "SigLIP 2"
        steps, delays = await job_of("large", photos, classes)
    else:
        facts["encoder"] = "random, with one layer and the width of SigLIP 2"
        write_small_encoder(_SMALL_ENCODER, set(classes))
        added, real = await left_out(photos, classes)
        memory = {"added_for_siglip_and_12_mp_gb": added / 1e9, "tab_with_those_gb": _gigabytes(real.steps.tab)}
        steps, delays = await job_of("large", photos, classes, _SMALL_ENCODER)
    memory |= {"large_tab_gb": _gigabytes(steps.tab), "its_whole_browser_gb": _gigabytes(steps.browser)}
    facts |= {f"{step}_s": seconds for step, seconds in steps.seconds.items()}
    peak = (max(steps.tab.values()) + added) / 1e9
    report("labels-tab-memory", ours=peak, reference=None, unit="GB", goal="below 1.5", **memory, **facts)
    shown, ordered = zip(*delays, strict=True)
    facts |= {"median_s": median(shown), "new_order_median_s": median(ordered), "new_order_slowest_s": max(ordered)}
    unit = "s until the slowest label shows"
    report("labels-tab-label", ours=max(shown), reference=None, unit=unit, goal="at most 0.1", **facts)
