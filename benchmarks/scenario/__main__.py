"""Measure what users' photos teach a ViT-base: ``python -m benchmarks.scenario``.

Another vision model labels the photos, and simulated users train where prediction and label differ. Each seed holds out
other things. The benchmark scores the last model of each run, so the held-out photos choose nothing. It prints:

- the *agreement* with the labeller, on the photos that have a label;
- the *true accuracy*, on all photos of the things that have a class in ImageNet.

The yardstick is the same head, fine-tuned on the pooled photos. The first run labels all photos and computes their
frozen layers, which takes about twenty minutes on two cores. Later runs find both in the cache.

To choose settings, use other photos than the reported ones: ``--series 1``.
"""

from __future__ import annotations

import argparse
import asyncio
import shutil
import tempfile
import tomllib
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray
from PIL import Image
from rich.console import Console
from rich.table import Table
from scipy.special import softmax

import fedbus
from benchmarks.common import write
from benchmarks.scenario.judge import GROUPS, OWN, Judge, Labels
from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.core.schemas.run_config import CONVNEXT, EXAMPLE_MODEL, LEARNING_RATE_DECAY, LabellingSpec
from fedbus.agents.core.schemas.setting_tables import Settings, tables_merged
from fedbus.agents.labeller.convnext import ConvNext, float32_graph
from fedbus.agents.labeller.label_images import label_dataset
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.agents.runtime.run_control.data_preparation import prepare_data
from fedbus.agents.runtime.run_control.pretrained_artifacts import DEFAULT_MODEL, LEARNING_RATE, build_pretrained
from fedbus.agents.tools.scenario.photos import example_photos
from fedbus.agents.tools.starting.recommended import recommended_settings
from fedbus.data.dataset import HELD_OUT, USERS
from fedbus.data.preparing.options import Preparation

POOLED_EPOCHS = 10
"""As many passes over the photos as the federated runs have rounds."""
POOLED_BATCH = 32
COMPARED_LABELS = 300
"""Photos that the labeller also labels in float32."""

_UNCHANGED = {"flip": False, "shift": 0, "brightness": 0, "contrast": 0, "per_image": True}
_UPRIGHT = {"cos": [1 << 16], "sin": [0], "inverse_scale": [1 << 16]}
# A copy that equals its photo does not change the step. With `augmentations` 0, no agreeing photos would be repeated.
_NO_COPIES = {"corrections": "exact", "augmentations": 1, "augmentation": _UNCHANGED | _UPRIGHT}
VARIANTS: dict[str, dict[str, Any]] = {
    "demo": {},
    "fast": {"training": {"corrections": "fast"}},
    "whitened": {"strategy": "whitened"},
    "decay": {"training": {"learning_rate_decay": LEARNING_RATE_DECAY}},
    "no-copies": {"training": _NO_COPIES},
    "resnet": {"training": {"corrections": "fastest"}},
}
"""The settings that each variant chooses. The others are those that the demo would add."""
LABELLERS = dict.fromkeys(VARIANTS, CONVNEXT) | {"resnet": EXAMPLE_MODEL}
"""The model that labels for each variant."""
Head = NDArray[np.float32]


def as_in_demo(settings: Settings, labeller: str, users: Path, artifacts: Path) -> Settings:
    """Return the settings with the labeller's model, and with all that the demo recommends for them."""
    chosen = Draft(settings).changed(fields.LABELLER.to("model"), fields.LABEL_MODEL.to(labeller))
    recommended = [advice.draft for advice in recommended_settings(chosen, users, artifacts)]
    return chosen.changed(*recommended).as_tables()


def federated_head(settings: Settings) -> Head:
    """Simulate one run, and return its last model."""
    run = fedbus.simulate(settings)
    newest = run.view.rounds[max(run.view.rounds)].rules.published
    assert newest is not None
    return np.frombuffer(run._bus.objects.contents[newest.model.sha256], np.float32)


def pooled_head(judge: Judge, labels: Labels, seed: int) -> Head:
    """Fine-tune the head with SGD on all labelled photos of the users, as if one machine had them."""
    labelled = np.flatnonzero(labels.is_sure & (judge.groups == OWN))
    random = np.random.default_rng(seed)
    judge.engine.begin(judge.base, LEARNING_RATE)
    for _ in range(POOLED_EPOCHS):
        for batch in np.array_split(random.permutation(labelled), len(labelled) // POOLED_BATCH):
            judge.engine.train_step(judge.features[batch], labels.classes[batch])
    return judge.engine.parameters()


def compare_models(
    judge: Judge, labeller: str, runs: Mapping[str, Settings], data: Path, seed: int
) -> Iterator[tuple[str, list[float]]]:
    """Yield the names and figures of a labeller, the base model, the pooled head, and the runs with these labels."""
    labelling = LabellingSpec(provider="model", model=labeller)
    labels = judge.labels(labelling)
    print(f"seed {seed}: {labeller} labels {labels.is_sure.mean():.1%} of the photos", flush=True)
    yield "labeller", judge.figures(labels.classes, labels)
    yield "base model", judge.figures(judge.predictions(judge.base), labels)
    yield "pooled", judge.figures(judge.predictions(pooled_head(judge, labels, seed)), labels)
    with tempfile.TemporaryDirectory(prefix="fedbus-bench-") as folder:
        # Labelling removes the held-out photos without a label, so each labeller gets a copy.
        copy = shutil.copytree(data, Path(folder, "data"))
        asyncio.run(label_dataset(copy / HELD_OUT, labelling, LabellerSettings(), drop_unlabelled=True))
        sources = {"data": copy / USERS, "artifacts": build_pretrained(DEFAULT_MODEL)}
        for name, settings in runs.items():
            completed = as_in_demo(settings, labeller, sources["data"], sources["artifacts"])
            head = federated_head({**completed, "sources": sources, "seed": seed})
            yield name, judge.figures(judge.predictions(head), labels)


def compare_labeller_with_float32(judge: Judge) -> None:
    """Print how often ConvNeXt-tiny in int8 has the same best class as in float32, and the same label or none."""
    chosen = np.random.default_rng(0).permutation(len(judge.images))[:COMPARED_LABELS]
    labels = judge.labels(LabellingSpec(provider="model", model=CONVNEXT))
    logits = ConvNext(float32_graph()).logits([Image.fromarray(image) for image in judge.images[chosen]])
    is_sure = softmax(logits, axis=1).max(axis=1) >= LabellerSettings().min_probability_of(CONVNEXT)
    same_class = logits.argmax(axis=1) == labels.classes[chosen]
    same_label = (is_sure == labels.is_sure[chosen]) & (same_class | ~is_sure)
    print(f"int8 and float32 on {len(chosen)} photos: same class {same_class.sum()}, same label {same_label.sum()}")


def _percentages(figures: list[float]) -> list[str]:
    return [f"{100 * figure:.1f}" for figure in figures]


def _print_means(labeller: str, figures_by_model: Mapping[str, list[list[float]]]) -> None:
    columns = [f"{measure}: {group}" for measure in ("agrees", "true") for group in GROUPS]
    table = Table("mean, %", *columns, title=f"labels of {labeller}")
    for name, of_seeds in figures_by_model.items():
        table.add_row(name, *_percentages(np.mean(of_seeds, axis=0)))
    Console().print(table)


def main() -> None:
    """Measure each variant with several seeds, and print the means."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--series", type=int, default=0, help="which example photos; make scenario has those of 0")
    parser.add_argument("--seeds", type=int, default=3)
    parser.add_argument("--rounds", type=int, default=10)
    parser.add_argument("--variants", nargs="+", choices=VARIANTS, default=list(VARIANTS))
    parser.add_argument("--set", nargs="*", default=[], metavar="NAME=VALUE", help="settings such as training.epochs=2")
    arguments = parser.parse_args()
    artifacts = build_pretrained(DEFAULT_MODEL, report=print)
    chosen = {"rounds": arguments.rounds, **tomllib.loads("\n".join(arguments.set))}
    runs_by_labeller: dict[str, dict[str, Settings]] = {}
    for name in arguments.variants:
        runs_by_labeller.setdefault(LABELLERS[name], {})[name] = tables_merged(VARIANTS[name], chosen)
    results: dict[str, dict[str, list[list[float]]]] = {labeller: {} for labeller in runs_by_labeller}
    for seed in range(arguments.seeds):
        with tempfile.TemporaryDirectory(prefix="fedbus-bench-") as temporary:
            data = Path(temporary, "data")
            prepare_data(Preparation(example_photos(seed=seed, series=arguments.series), data, model=artifacts))
            print(f"seed {seed}: computing the frozen layers ...", flush=True)
            judge = Judge(artifacts, data)
            for labeller, runs in runs_by_labeller.items():
                for name, figures in compare_models(judge, labeller, runs, data, seed):
                    print(f"  {name:<22}", *_percentages(figures), flush=True)
                    results[labeller].setdefault(name, []).append(figures)
    for labeller, figures_by_model in results.items():
        _print_means(labeller, figures_by_model)
    write("scenario", results)
    compare_labeller_with_float32(judge)


if __name__ == "__main__":
    main()
