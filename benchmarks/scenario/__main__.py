"""Measure what users' photos teach a ViT-base: ``python -m benchmarks.scenario``.

Another vision model labels the photos, and simulated users train where prediction and label differ. Each seed holds out
other photos. The first run computes the frozen layers for all photos and their copies, which takes up to half an hour
on two cores. Later runs with any settings take a minute.

The benchmark prints the share of photos whose prediction agrees with the label: of the users' own photos, and of the
held-out ones. "Lost" are the photos that the base model predicted right, and the newest model predicts wrong.
The labeller gives no label if it is unsure. The last column also counts these photos, with its best guess.

The settings of ``whitened`` were chosen on the photos of the seeds 0 and 1. The default photos here have the seed 3.
"""

from __future__ import annotations

import argparse
import asyncio
import shutil
import tempfile
import tomllib
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

import fedbus
from benchmarks.scenario.photos import example_photos
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.schemas.run_config import EXAMPLE_MODEL, LabellingSpec
from fedbus.agents.core.schemas.setting_tables import Settings, tables_merged
from fedbus.agents.evaluator.scoring import HeldOutScorer
from fedbus.agents.labeller.label_images import label_dataset
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.agents.runtime.engines import choose, open_remembering
from fedbus.agents.runtime.run_control.data_preparation import prepare_data
from fedbus.agents.runtime.run_control.pretrained_artifacts import DEFAULT_MODEL, build_pretrained
from fedbus.agents.tools.starting.recommended import ENCODING
from fedbus.artifacts.manifest import artifact_paths, load_manifest
from fedbus.data.dataset import HELD_OUT, USERS, load_dataset
from fedbus.data.preparing.options import Preparation

LABELLING = LabellingSpec(provider="model", model=EXAMPLE_MODEL)
HELD_OUT_SHARE = 0.2
_ROWS = f"{ENCODING}/768"
_DEMO = {"encoding": _ROWS, "corrections": "fast"}
_UNCHANGED = {"flip": False, "shift": 0, "brightness": 0, "contrast": 0, "per_image": True}
_UPRIGHT = {"cos": [1 << 16], "sin": [0], "inverse_scale": [1 << 16]}
VARIANTS: dict[str, dict[str, Any]] = {
    "demo": {"training": _DEMO},
    "float32": {"training": {"corrections": "fast"}},
    "single-values": {"training": {**_DEMO, "encoding": ENCODING}},
    "exact": {},
    "fedavg": {"strategy": "fedavg"},
    # A copy that equals its photo does not change the step. With `augmentations` 0, no right photos would be repeated.
    "no-copies": {"training": {"encoding": _ROWS, "augmentations": 1, "augmentation": _UNCHANGED | _UPRIGHT}},
    "no-repetition": {"training": {"encoding": _ROWS, "augmentations": 0}},
}
"""The compared settings. The strategy is ``whitened`` unless they name one."""


class Agreement(NamedTuple):
    """The shares of right predictions of two models, and the share of the first one's that the second has lost."""

    before: float
    after: float
    lost: float

    def __str__(self) -> str:
        return f"{self.before:.1%} → {self.after:.1%}, lost {self.lost:.1%}"


class Judge:
    """Labels the photos of the dataset in the folder ``data``, and predicts them. The frozen layers run only once."""

    def __init__(self, artifacts: Path, data: Path, settings: LabellerSettings) -> None:
        asyncio.run(label_dataset(data, LABELLING, settings, drop_unlabelled=True))
        manifest = load_manifest(artifacts, verify=False)
        dataset = load_dataset(data)
        paths = artifact_paths(manifest, artifacts)
        kind = open_task_type(manifest.kind, manifest.model)
        engine = open_remembering(manifest, paths, choice=choose(offered=manifest.offered), threads=2)
        classes = manifest.model.classes
        self._scorer = HeldOutScorer(engine, kind, dataset.examples, dataset.labels, classes=classes)
        self._labels = dataset.labels

    def compare(self, base: bytes, newest: bytes) -> Agreement:
        """Return the agreement of the models with these parameters, and how many right predictions were lost."""
        before = self._is_right(base)
        after = self._is_right(newest)
        return Agreement(before.mean(), after.mean(), (before & ~after).sum() / before.sum())

    def _is_right(self, parameters: bytes) -> NDArray[np.bool_]:
        outputs = asyncio.run(self._scorer.outputs(np.frombuffer(parameters, "<f4").astype(np.float32)))
        return np.asarray(outputs.argmax(1) == self._labels)


def measure(settings: Settings, judges: dict[str, Judge]) -> list[Agreement]:
    """Simulate one run, and return the verdict of each judge on its newest model."""
    run = fedbus.simulate({"labelling": LABELLING.model_dump(), "strategy": "whitened", **settings})
    view = run.view
    objects = run._bus.objects.contents
    newest = view.rounds[max(view.rounds)].rules.published
    assert view.started is not None
    assert newest is not None
    models = objects[view.started.base_model.sha256], objects[newest.model.sha256]
    return [judge.compare(*models) for judge in judges.values()]


def main() -> None:
    """Measure each variant with several seeds, and print the means."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--photos", type=Path, help="folder of photos; default: 2,500 made from Debian's packages")
    parser.add_argument("--seeds", type=int, default=3)
    parser.add_argument("--rounds", type=int, default=10)
    parser.add_argument("--variants", nargs="+", choices=VARIANTS, default=list(VARIANTS))
    parser.add_argument("--set", nargs="*", default=[], metavar="NAME=VALUE", help="settings such as training.epochs=2")
    arguments = parser.parse_args()
    photos = arguments.photos or example_photos(seed=3)
    artifacts = build_pretrained(DEFAULT_MODEL, report=print, stage=print)
    chosen = {"rounds": arguments.rounds, **tomllib.loads("\n".join(arguments.set))}
    results: dict[str, list[list[Agreement]]] = {name: [] for name in arguments.variants}
    for seed in range(arguments.seeds):
        with tempfile.TemporaryDirectory(prefix="fedbus-bench-") as temporary:
            data = Path(temporary, "data")
            copy = Path(temporary, "copy")
            prepare_data(Preparation(photos, data, model=artifacts, held_out=HELD_OUT_SHARE, seed=seed))
            # A judge removes the photos without a label. Users keep theirs.
            shutil.copytree(data, copy)
            judges = {
                "own": Judge(artifacts, copy / USERS, LabellerSettings()),
                "held out": Judge(artifacts, data / HELD_OUT, LabellerSettings()),
                "held out, with the unsure ones": Judge(
                    artifacts, copy / HELD_OUT, LabellerSettings(min_probability=0)
                ),
            }
            sources = {"data": data / USERS, "artifacts": artifacts}
            print(f"seed {seed}", *judges, sep=" | ", flush=True)
            for name, runs in results.items():
                runs.append(
                    measure({**tables_merged(VARIANTS[name], chosen), "seed": seed, "sources": sources}, judges)
                )
                print(f"  {name}", *runs[-1], sep=" | ", flush=True)
    print("means")
    for name, runs in results.items():
        print(f"  {name}", *(Agreement(*means) for means in np.mean(runs, axis=0)), sep=" | ")


if __name__ == "__main__":
    main()
