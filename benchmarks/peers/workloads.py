"""Define the workloads as settings of fedbus runs, and write them into folders for the other frameworks."""

from __future__ import annotations

import json
import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Literal

import numpy as np
from numpy.typing import NDArray

from benchmarks.peers import pictures
from benchmarks.peers.task import SETTINGS, Recipe
from benchmarks.torch_client import seed_for
from fedbus.agents.core.labels.simulated import simulated_labels
from fedbus.agents.core.rounds.task_specs import learning_rate_of
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.artifacts.building.trainable_model import TrainableModel
from fedbus.artifacts.default_task import DEFAULT_DIRECTORY
from fedbus.artifacts.manifest import TRAINABLE, ArtifactManifest
from fedbus.artifacts.model_specs import ImageSpec
from fedbus.artifacts.sources.image_classifier import load_base
from fedbus.artifacts.train_mode import parse_mode
from fedbus.preparing.checks.run_data import read_run_data, user_name
from fedbus.requests.sources import RunSources
from tests.support.resolving import resolve_settings


@dataclass(frozen=True)
class Workload:
    """A federated run that all frameworks execute.

    Attributes:
        about: description for the terminal.
        settings: the run's settings, as in the TOML file for ``fedbus run start --config``, without ``sources``.
        model: name of the model in ``benchmarks.peers.models``.
        trains: the images to train on. ``mismatches`` are the misclassified ones.
        tolerance: largest difference between the frameworks' accuracies, as a fraction.
        make: prepares artifacts and data in a folder and returns their paths. None means those of the default task.
    """

    name: str
    about: str
    settings: Mapping[str, Any]
    model: str
    trains: Literal["nothing", "mismatches", "all"]
    tolerance: float
    make: pictures.Sources | None = None

    def lasting(self, rounds: int | None) -> Workload:
        """Return the workload with another number of rounds, if one is given."""
        return replace(self, settings={**self.settings, "rounds": rounds}) if rounds else self


WORKLOADS = {
    workload.name: workload
    for workload in (
        Workload(
            "empty",
            "100 users return the default model unchanged, so only the system's own time is measured",
            {"users": 100, "images_per_user": 20, "rounds": 10},
            "vit",
            "nothing",
            tolerance=0.0,
        ),
        Workload(
            "default",
            "the default task: 100 users with 20 images, a small Vision Transformer with LoRA, on misclassified images",
            {"users": 100, "images_per_user": 20, "rounds": 5},
            "vit",
            "mismatches",
            tolerance=0.01,
        ),
        Workload(
            "lr-mnist",
            "FLUTE's lr_mnist on Fashion-MNIST: logistic regression, 1,000 users with 60 images, 10 users per round",
            {
                "users": 1000,
                "images_per_user": 60,
                "rounds": 100,
                "fraction": 0.01,
                "training": {"select": "all", "batch_size": 10, "learning_rate": 0.03, "learning_rate_decay": 1.0},
            },
            "logistic-regression",
            "all",
            tolerance=0.01,
            make=pictures.grey_28,
        ),
        Workload(
            "cifar-slice",
            "pfl-research's CIFAR10 benchmark on coloured Fashion-MNIST: 1,000 users with 50 images, 50 per round",
            {
                "users": 1000,
                "images_per_user": 50,
                "rounds": 50,
                "fraction": 0.05,
                "training": {"select": "all", "batch_size": 10, "learning_rate": 0.1, "learning_rate_decay": 1.0},
            },
            "small-cnn",
            "all",
            tolerance=0.02,
            make=pictures.colour_32,
        ),
    )
}


def prepare(workload: Workload, folder: Path) -> None:
    """Write a workload as settings for fedbus, and as cohorts, seeds and data for the other frameworks."""
    folder.mkdir(parents=True, exist_ok=True)
    sources_setting = {"sources": workload.make(folder, model=workload.model)} if workload.make else {}
    settings = {**workload.settings, **sources_setting}
    (folder / SETTINGS).write_text(json.dumps(settings))
    run = resolve_settings(settings, Path())
    config = run.config
    sources = run.sources
    assert isinstance(sources, RunSources)
    read = read_run_data(config, sources)
    model = read.manifest.model
    assert isinstance(model, ImageSpec)
    owned = np.array(read.owned)
    truth = read.users.labels[owned]
    labels = [_labels(config, number, row.tolist(), len(model.classes)) for number, row in enumerate(truth)]
    arrays = {
        "images": read.users.images[owned],
        "labels": np.array(labels, np.int64),
        "held_out_images": read.held_out.images,
        "held_out_labels": read.held_out.labels,
    }
    for name, values in arrays.items():
        np.save(folder / f"{name}.npy", values)
    np.savez(folder / "weights.npz", allow_pickle=False, **weights(read.manifest, sources.artifacts))
    cohorts = [cohort(config, number) for number in range(1, config.rounds + 1)]
    recipe = Recipe(
        model=workload.model,
        trained=[tensor.name for tensor in read.manifest.trainable],
        mean=model.mean,
        std=model.std,
        label_smoothing=read.manifest.label_smoothing,
        trains=workload.trains,
        batch_size=config.steps.batch_size or 0,
        learning_rates=[learning_rate_of(config, number) for number in range(1, config.rounds + 1)],
        users=config.users,
        cohorts=cohorts,
        seeds=[
            [seed_for(config.seed, user_name(user, config.users), number) for user in users]
            for number, users in enumerate(cohorts, 1)
        ],
    )
    (folder / "recipe.json").write_text(recipe.model_dump_json())


def cohort(config: RunConfig, number: int) -> list[int]:
    """Return the users of a round. The dispatcher selects the same."""
    count = max(1, math.ceil(config.fraction * config.users - 1e-9))
    if count == config.users:
        return list(range(config.users))
    generator = np.random.Generator(np.random.PCG64(seed_for(config.seed, "users", number)))
    return sorted(generator.permutation(config.users)[:count].tolist())


def weights(manifest: ArtifactManifest, folder: Path) -> dict[str, NDArray[np.float32]]:
    """Return all parameters of the artifacts' model by name. Only the default task's model has frozen ones."""
    trained = np.fromfile(folder / manifest.files[TRAINABLE].path, dtype="<f4")
    parameters = {}
    if folder.resolve() == DEFAULT_DIRECTORY.resolve():  # in a checkout, fedbus/artifacts is a symbolic link
        whole = TrainableModel(load_base(str(folder / "base")).model, parse_mode(manifest.mode), seed=0)
        parameters = {name: parameter.detach().numpy() for name, parameter in whole.plain_parameters()}
    for tensor in manifest.trainable:
        size = math.prod(tensor.shape)
        parameters[tensor.name] = trained[tensor.offset : tensor.offset + size].reshape(tensor.shape)
    return parameters


def _labels(config: RunConfig, number: int, truth: Sequence[int], classes: int) -> Sequence[int | None]:
    rate = config.labelling.error_rate
    user = user_name(number, config.users)
    return simulated_labels(truth, classes, error_rate=rate, seed=config.seed, user=user)
