"""Measure what users' photos teach a ViT-base: ``python -m benchmarks.scenario``.

Another vision model labels the photos, and simulated users train where prediction and label differ. Each seed holds out
other photos. The first run computes the frozen layers for all photos and their copies, which takes up to half an hour
on two cores. Later runs with any settings take a minute.

The benchmark prints the share of photos whose prediction agrees with the label: of the users' own photos, and of the
held-out ones. "Lost" are the photos that the base model predicted right, and the newest model predicts wrong.
The labeller gives no label if it is unsure. The last line of a run also counts these photos, with its best guess.

The settings of ``whitened`` were chosen on other photos of the same things (``benchmarks.scenario.photos --seed 1``).
Only ``server_learning_rate`` was then raised from 0.45 to 0.5 with the default photos in view. On a third set
(``--seed 2``), the users' photos rose from 68.4 to 85.2 % after round 9 and the held-out ones from 66.8 to 74.1 %, and
5 of 245 were lost.
"""

from __future__ import annotations

import argparse
import asyncio
import shutil
import tempfile
import tomllib
from pathlib import Path

import numpy as np
from numpy.typing import NDArray

import fedbus
from benchmarks.common import OUT
from benchmarks.scenario.photos import write_photos
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.schemas.run_config import EXAMPLE_MODEL, LabellingSpec
from fedbus.agents.evaluator.scoring import HeldOutScorer
from fedbus.agents.labeller.label_images import label_dataset
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.agents.runtime.engines import choose, open_remembering
from fedbus.agents.runtime.run_control.data_preparation import prepare_data
from fedbus.agents.runtime.run_control.pretrained_artifacts import DEFAULT_MODEL, pretrained_artifacts
from fedbus.artifacts.manifest import artifact_paths, load_manifest
from fedbus.data.dataset import HELD_OUT, USERS, load_dataset
from fedbus.data.preparing.options import Preparation

LABELLING = LabellingSpec(provider="model", model=EXAMPLE_MODEL)
HELD_OUT_SHARE = 0.2


class Judge:
    """Labels the photos of the dataset in the folder ``data``, and predicts them. The frozen layers run only once."""

    def __init__(self, artifacts: Path, data: Path, settings: LabellerSettings) -> None:
        asyncio.run(label_dataset(data, LABELLING, settings, drop_unlabelled=True))
        manifest, dataset = load_manifest(artifacts, verify=False), load_dataset(data)
        paths, kind = artifact_paths(manifest, artifacts), open_task_type(manifest.kind, manifest.model)
        engine = open_remembering(manifest, paths, choice=choose(offered=manifest.offered), threads=2)
        classes = manifest.model.classes
        self._scorer = HeldOutScorer(engine, kind, dataset.examples, dataset.labels, classes=classes)
        self._labels = dataset.labels

    def compare(self, base: bytes, newest: bytes) -> str:
        """Return the agreement of the models with these parameters, and how many right predictions were lost."""
        before, after = self._is_right(base), self._is_right(newest)
        lost, right = (before & ~after).sum(), before.sum()
        agreement = f"{before.mean():.1%} → {after.mean():.1%}"
        return f"{len(before)} photos, {agreement}, lost {lost} of {right} ({lost / right:.1%})"

    def _is_right(self, parameters: bytes) -> NDArray[np.bool_]:
        outputs = asyncio.run(self._scorer.outputs(np.frombuffer(parameters, "<f4").astype(np.float32)))
        return np.asarray(outputs.argmax(1) == self._labels)


def measure(settings: dict[str, object], judges: dict[str, Judge]) -> None:
    """Simulate one run, and print the agreement after each round and the verdict of each judge."""
    run = fedbus.simulate({"labelling": LABELLING.model_dump(), **settings})
    view, objects = run.view, run._bus.objects.contents
    for name, shares in (("own photos", view.own_accuracy), ("held-out photos", view.held_out_accuracy)):
        print(f"  {name} by round, %:", *(f"{100 * share:.1f}" for share in shares.values()))
    newest = view.rounds[max(view.rounds)].rules.published
    assert view.started is not None
    assert newest is not None
    for name, judge in judges.items():
        print(f"  {name}:", judge.compare(objects[view.started.base_model.sha256], objects[newest.model.sha256]))


def main() -> None:
    """Measure each strategy with several seeds."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--photos", type=Path, help="folder of photos; default: 2,500 made from Debian's packages")
    parser.add_argument("--seeds", type=int, default=3)
    parser.add_argument("--rounds", type=int, default=10)
    parser.add_argument("--strategies", nargs="+", default=["whitened", "fedavg"])
    parser.add_argument("--set", nargs="*", default=[], metavar="NAME=VALUE", help="settings such as training.epochs=2")
    arguments = parser.parse_args()
    photos = arguments.photos or OUT / "photos"
    if not photos.exists():
        write_photos(photos, 2_500)
    artifacts = pretrained_artifacts(DEFAULT_MODEL, report=print, stage=print)
    chosen = {"rounds": arguments.rounds, **tomllib.loads("\n".join(arguments.set))}
    for seed in range(arguments.seeds):
        with tempfile.TemporaryDirectory(prefix="fedbus-bench-") as temporary:
            data, copy = Path(temporary, "data"), Path(temporary, "copy")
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
            for strategy in arguments.strategies:
                print(f"seed {seed}, {strategy}", flush=True)
                measure({**chosen, "seed": seed, "strategy": strategy, "sources": sources}, judges)


if __name__ == "__main__":
    main()
