"""Train the default task in a plain loop, in one process with one thread. This is the reference for fedbus's speed.

`python -m benchmarks.torch_loop --rounds 10 --json` does the same work as a run, without events, gateway or browsers.
Each of 100 users predicts 20 images in one batch. For each misclassified image, it takes one step of SGD on the image
and six augmented copies. The updates are averaged, and the new model is evaluated on the held-out images. `--engine
native` trains with onnxruntime instead of torch.
"""

from __future__ import annotations

import argparse
import json
import time
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

import numpy as np
import torch
from numpy.typing import NDArray

from benchmarks.torch_client import Engine, ModuleEngine, User, accuracy, seed_for, train_mismatches
from fedbus.agents.core.labels.simulated import simulated_labels
from fedbus.agents.core.schemas.run_config import LEARNING_RATE, LEARNING_RATE_DECAY
from fedbus.artifacts.building.trainable_model import TrainableModel
from fedbus.artifacts.default_task import DEFAULT_DIRECTORY, HELD_OUT
from fedbus.artifacts.manifest import ArtifactManifest, artifact_paths, load_manifest
from fedbus.artifacts.ort_training.engine import NativeTrainer
from fedbus.artifacts.ort_training.learning_rate import with_learning_rate
from fedbus.artifacts.pixels import pixel_table, to_pixel_values
from fedbus.artifacts.sources.image_classifier import load_base
from fedbus.artifacts.train_mode import parse_mode
from fedbus.data.dataset import load_dataset
from fedbus.data.fashion_mnist import DEFAULT_SOURCE, USERS, load_split
from fedbus.data.fashion_mnist import HELD_OUT as SHIPPED_HELD_OUT
from fedbus.data.partition import partition

# Share of labels that are replaced by a random wrong class, as in the default task.
ERROR_RATE = 0.05


class TorchEngine(ModuleEngine):
    """The artifacts' model in torch, on one thread."""

    def __init__(self, manifest: ArtifactManifest, directory: Path) -> None:
        torch.set_num_threads(1)
        base = load_base(str(directory / "base"))
        model = TrainableModel(base.model, parse_mode(manifest.mode), seed=manifest.build.seed).eval()
        named = dict(model.plain_parameters())
        super().__init__(
            model, [named[tensor.name] for tensor in manifest.trainable], label_smoothing=manifest.label_smoothing
        )


class NativeEngine(NativeTrainer):
    """onnxruntime's training session, on one thread."""

    def __init__(self, manifest: ArtifactManifest, directory: Path) -> None:
        super().__init__(manifest, artifact_paths(manifest, directory), threads=1)
        self._template = (directory / manifest.files["optimizer_model"].path).read_bytes()

    def set_learning_rate(self, learning_rate: float) -> None:
        """Set the learning rate of all following steps."""
        initializer = self.manifest.optimizer.learning_rate_initializer
        self.set_optimizer(with_learning_rate(self._template, initializer, learning_rate))


@dataclass(frozen=True)
class Round:
    """Results of one round. `mismatches` is the number of misclassified images, on which the users trained.

    `seconds` includes the users' training, the averaging and the evaluation.
    """

    round: int
    accuracy: float
    mismatches: int
    seconds: float


@dataclass(frozen=True)
class Recipe:
    """Settings of a run. Round r, counted from 1, has the learning rate learning_rate * decay ** (r - 1).

    An update's weight in the mean is the user's number of images. With `weigh_by` "trained", it is the number of images
    that the user trained on.
    """

    rounds: int = 10
    seed: int = 0
    learning_rate: float = LEARNING_RATE
    decay: float = LEARNING_RATE_DECAY
    weigh_by: str = "examples"


def run(
    engine: Engine,
    initial: NDArray[np.float32],
    table: NDArray[np.float32],
    users: Sequence[User],
    held_out: tuple[NDArray[np.uint8], NDArray[np.int64]],
    recipe: Recipe,
) -> Iterator[Round]:
    """Yield the base model's accuracy as round 0, and then the results of each round.

    `initial` has the base model's trainable parameters, and `table` the model's input for each value of a pixel.
    """
    pixels = to_pixel_values(held_out[0], table)
    truth = held_out[1]
    user_pixels = [to_pixel_values(user.images, table) for user in users]
    model = initial
    engine.load_parameters(model)
    yield Round(0, accuracy(engine, pixels, truth), 0, 0.0)
    for number in range(1, recipe.rounds + 1):
        started = time.perf_counter()
        engine.set_learning_rate(recipe.learning_rate * recipe.decay ** (number - 1))
        total = np.zeros(len(model))
        weights = 0.0
        mismatches = 0
        for user, own_pixels in zip(users, user_pixels, strict=True):
            trained = train_mismatches(engine, model, user, own_pixels, table, seed_for(recipe.seed, user.name, number))
            weight = len(user.images) if recipe.weigh_by == "examples" else trained
            total += weight * (engine.parameters().astype(np.float64) - model)
            weights += weight
            mismatches += trained
        model = (model + total / max(weights, 1.0)).astype(np.float32)
        engine.load_parameters(model)
        score = accuracy(engine, pixels, truth)
        yield Round(number, score, mismatches, time.perf_counter() - started)


def load_users(count: int, per_user: int, seed: int) -> list[User]:
    """Return users with simulated labels. The images of the default task are divided between them at random."""
    dataset = load_dataset(USERS)
    users = []
    for number, indices in enumerate(partition(dataset, count, per_user, "iid", seed=seed)):
        name = f"user-{number:03d}"
        truth = dataset.labels[indices]
        labels = simulated_labels(truth.tolist(), len(dataset.classes), error_rate=ERROR_RATE, seed=seed, user=name)
        users.append(User(name, dataset.images[indices], np.array(labels, dtype=np.int64)))
    return users


def load_held_out(name: str) -> tuple[NDArray[np.uint8], NDArray[np.int64]]:
    """Return images and labels of held-out set B, which is shipped, or of set A from the Fashion-MNIST files."""
    if name == "B":
        dataset = load_dataset(SHIPPED_HELD_OUT)
        return dataset.images, dataset.labels
    split = load_split("test", DEFAULT_SOURCE)
    return split.images[HELD_OUT[name]], split.labels[HELD_OUT[name]]


def main() -> None:
    """Parse the command line, run the loop and print the results."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=10)
    parser.add_argument("--users", type=int, default=100)
    parser.add_argument("--engine", choices=("torch", "native"), default="torch")
    parser.add_argument(
        "--held-out", choices=tuple(HELD_OUT), default="B", help="A: to choose settings; B: to report results"
    )
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--learning-rate", type=float, default=LEARNING_RATE)
    parser.add_argument("--decay", type=float, default=LEARNING_RATE_DECAY)
    parser.add_argument(
        "--weigh-by",
        choices=("examples", "trained"),
        default="examples",
        help="weight of an update: the user's number of images, or only of those trained on",
    )
    parser.add_argument("--json", action="store_true", help="print one JSON object")
    arguments = parser.parse_args()
    manifest = load_manifest(DEFAULT_DIRECTORY)
    engine: Engine = (TorchEngine if arguments.engine == "torch" else NativeEngine)(manifest, DEFAULT_DIRECTORY)
    initial = np.fromfile(DEFAULT_DIRECTORY / manifest.files["trainable"].path, dtype="<f4")
    recipe = Recipe(arguments.rounds, arguments.seed, arguments.learning_rate, arguments.decay, arguments.weigh_by)
    table = pixel_table(manifest.images.mean, manifest.images.std)
    rounds = []
    users = load_users(arguments.users, 20, arguments.seed)
    held_out = load_held_out(arguments.held_out)
    for row in run(engine, initial, table, users, held_out, recipe):
        rounds.append(row)
        if not arguments.json:
            print(
                f"round {row.round:2d}  accuracy {row.accuracy:.4f}  {row.mismatches:4d} trained  {row.seconds:.2f} s"
            )
    if arguments.json:
        print(
            json.dumps(
                {"engine": arguments.engine, "held_out": arguments.held_out, "rounds": [asdict(row) for row in rounds]}
            )
        )


if __name__ == "__main__":
    main()
