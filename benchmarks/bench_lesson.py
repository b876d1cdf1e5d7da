"""Measure the model of a lesson: its download, its time in Chromium, its accuracy, and what saboteurs do to it.

The photos are those of ``benchmarks.phone_photos``, five of each thing on each phone. The lesson's artifacts, recipe
and strategies run in this process, without a broker. Each accuracy is the mean over lessons with random things and
phones, on the photos of ten phones that never train. The model is prepared first if its folder lacks it.
"""

from __future__ import annotations

import argparse
import io
import itertools
import statistics
import tempfile
from collections.abc import Sequence
from functools import cache
from pathlib import Path

import numpy as np
from numpy.typing import NDArray
from rich.console import Console
from rich.table import Table

from benchmarks.bench_reduced import write_case
from benchmarks.common import report, write
from benchmarks.phone_photos import KINDS, photos_of
from benchmarks.steps.browser import tab
from fedbus.agents.core.learning.local_method import NO_VECTORS, LocalMethod
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.rounds.run_state import quorum_of
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.core.strategies.registry import create_strategy
from fedbus.agents.core.strategies.strategy import Step
from fedbus.artifacts.engines.step import StepEngine
from fedbus.artifacts.manifest import STEP, TRAINABLE, artifact_paths, load_manifest
from fedbus.artifacts.model_input import input_of
from fedbus.data.images.decoding import read_image
from fedbus.lesson.classroom import QUORUM
from fedbus.lesson.messages import FEWEST_THINGS, WANTED_PHOTOS, Cheating
from fedbus.lesson.model_folder import default_folder, ensure_lesson_artifacts, prepare
from fedbus.lesson.recipe import LOUDNESS, run_config, saboteurs_among

Floats = NDArray[np.float32]
TRAINING_PHONES = range(30)
TEST_PHONES = range(30, 40)
TIMED_PHOTOS = 10
TIMED_MS = 5_000
_OBJECTS = {"all": slice(None), "first": slice(1), "others": slice(1, None)}


@cache
def _engine(model: Path, things: int) -> StepEngine:
    folder = ensure_lesson_artifacts(model, things)
    manifest = load_manifest(folder)
    return StepEngine(manifest, {role: folder / file.path for role, file in manifest.files_of(STEP).items()})


@cache
def _features(model: Path, kind: str, phone: int, objects: str) -> Floats:
    """Return the features of a phone's photos of one thing. They are the same for any number of things."""
    engine = _engine(model, FEWEST_THINGS)
    taken = input_of(engine.manifest)
    manifest = engine.manifest
    photos = photos_of(kind, WANTED_PHOTOS, phone=phone, objects=_OBJECTS[objects])
    images = np.stack([read_image(io.BytesIO(photo), taken.image, taken.resizing) for photo in photos])
    return engine.features(open_task_type(manifest.kind, manifest.model).inputs(images))


class Lesson:
    """Phones that train one model. With ``new_objects``, the test photos show objects that no training phone has."""

    def __init__(self, model: Path, things: int, phones: int, *, seed: int, new_objects: bool = False) -> None:
        random = np.random.default_rng(seed)
        kinds = random.permutation(list(KINDS))[:things].tolist()

        def photos(phone: int, objects: str) -> Floats:
            return np.concatenate([_features(model, kind, phone, objects) for kind in kinds])

        self._engine = _engine(model, things)
        self._things = things
        chosen = random.permutation(TRAINING_PHONES)[:phones].tolist()
        self._phones = [photos(phone, "others" if new_objects else "all") for phone in chosen]
        self._tests = [photos(phone, "first" if new_objects else "all") for phone in TEST_PHONES]
        self._labels = np.repeat(np.arange(things), WANTED_PHOTOS)
        self._weights: Floats = np.zeros(self._engine.manifest.trainable_count, np.float32)

    def train(self, rounds: int, cheating: Cheating = "none", *, is_defended: bool = False) -> list[float]:
        """Train further rounds. Return the percentage of right answers after each."""
        return [self._round(cheating, is_defended) for _ in range(rounds)]

    def _round(self, cheating: Cheating, is_defended: bool) -> float:
        phones = len(self._phones)
        engine = self._engine
        config = run_config(phones, self._things, is_defended=is_defended)
        training = config.training
        stored = engine.manifest.files[TRAINABLE].ref
        settings = {name: value for name, value in training if name in TaskSpec.model_fields}
        spec = TaskSpec(run="lesson", round=1, artifacts=stored, base_model=stored, **settings)
        strategy = create_strategy(config.strategy, config.strategy_settings)
        updates = strategy.new_accumulator(len(self._weights))
        # The saboteurs are always among the phones that answer in time.
        for number, features in enumerate(self._phones[: quorum_of(QUORUM, phones)]):
            cheats = cheating if number < saboteurs_among(phones) else "none"
            engine.begin(self._weights, spec.learning_rate)
            trainer = LocalMethod(spec, self._weights, NO_VECTORS).trainer(engine)
            for _ in range(spec.epochs):
                trainer.train_step(features, (self._labels + (cheats != "none")) % self._things)
            update = (trainer.parameters() - self._weights) * np.float32(LOUDNESS if cheats == "loud" else 1)
            updates.add(f"phone-{number}", [(slice(0, len(update)), update)], 1)
        step = Step(1, self._weights, None, np.zeros_like(self._weights), {})
        strategy.step(updates, step)
        self._weights = step.model
        engine.begin(self._weights, None)
        return 100 * float(np.mean([engine.predict(test).argmax(1) == self._labels for test in self._tests]))


def measure_phone(model: Path) -> None:
    """Report the size of a phone's download, and the time for ten photos in Chromium on one thread."""
    folder = ensure_lesson_artifacts(model, FEWEST_THINGS)
    manifest = load_manifest(folder)
    with tempfile.TemporaryDirectory(prefix="fedbus-bench-") as cases, tab(Path(cases)) as page:
        # A phone computes the features of each photo when it is taken.
        write_case(Path(cases) / "photo", manifest, folder, artifact_paths(manifest, folder)["prefix"], 1)
        send = "command => window.send('phone', command)"
        page.evaluate(send, {"do": "open", "folder": "cases/photo", "engine": "ort-wasm", "threads": 1})
        times = page.evaluate(send, {"do": "turn", "milliseconds": TIMED_MS})
    report(
        "lesson_phone",
        ours=sum(times[:TIMED_PHOTOS]),
        reference=None,
        unit=f"ms for the first {TIMED_PHOTOS} photos",
        goal="at most 1,000 ms and 12 MB",
        later_ms=TIMED_PHOTOS * statistics.median(times),
        download_mb=sum(file.size for file in manifest.files_of(STEP).values()) / 1e6,
    )


def _accuracy(model: Path, things: int, phones: int, seed: int) -> dict[str, float]:
    first, _, third = Lesson(model, things, phones, seed=seed).train(3)
    new = Lesson(model, things, phones, seed=seed, new_objects=True).train(3)
    return {"round 1": first, "round 3": third, "round 3, new objects": new[-1]}


def _cheating(model: Path, things: int, phones: int, seed: int, honest: int) -> dict[str, float]:
    lesson = Lesson(model, things, phones, seed=seed)
    before = lesson.train(honest)
    quiet = lesson.train(3, "quiet")
    loud = lesson.train(6, "loud")
    defended = lesson.train(3, "loud", is_defended=True)
    shouting = {f"loud {number}": loud[number - 1] for number in (1, 2, 6)}
    return {
        "honest": before[-1],
        "quiet 3": quiet[-1],
        **shouting,
        "defended 1": defended[0],
        "defended 3": defended[2],
    }


def _print(name: str, rows: dict[tuple[int, int], Sequence[dict[str, float]]]) -> None:
    """Print and store the mean of each column over the lessons, and in brackets the worst lesson."""
    columns = list(next(iter(rows.values()))[0])
    table = Table("things", "phones", *columns, title=f"{name}: % right, mean (worst lesson)")
    for (things, phones), lessons in rows.items():
        cells = []
        for column in columns:
            values = [lesson[column] for lesson in lessons]
            worst = max(values) if column.startswith("loud") else min(values)
            cells.append(f"{statistics.mean(values):.0f} ({worst:.0f})")
        table.add_row(str(things), str(phones), *cells)
    Console(width=120).print(table)
    write(f"lesson_{name}", {f"{things} things, {phones} phones": row for (things, phones), row in rows.items()})


def main() -> None:
    """Measure the time first, and then the accuracy without and with saboteurs."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--model", type=Path, default=default_folder(), help="folder of the lesson's model")
    parser.add_argument("--time-only", action="store_true", help="measure only the download and Chromium")
    parser.add_argument("--things", type=int, nargs="+", default=[2, 5])
    parser.add_argument("--phones", type=int, nargs="+", default=[3, 6, 30], help="at most 30")
    parser.add_argument("--lessons", type=int, default=30, help="lessons for each row")
    parser.add_argument("--honest", type=int, default=10, help="rounds before the saboteurs begin")
    arguments = parser.parse_args()
    model = arguments.model
    seeds = range(arguments.lessons)
    prepare(model, report=print)
    measure_phone(model)
    if arguments.time_only:
        return
    sizes = list(itertools.product(arguments.things, arguments.phones))
    _print("accuracy", {size: [_accuracy(model, *size, seed) for seed in seeds] for size in sizes})
    _print("cheating", {size: [_cheating(model, *size, seed, arguments.honest) for seed in seeds] for size in sizes})


if __name__ == "__main__":
    main()
