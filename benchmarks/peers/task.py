"""Read a workload from a folder and train its users: the part that all frameworks other than fedbus share.

A workload is a federated run that all frameworks execute. ``benchmarks.peers.workloads`` writes the folder. Importing
this module needs only numpy and pydantic. Training also needs torch.
"""

from __future__ import annotations

import os
import time
from functools import cached_property
from itertools import pairwise
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal

import numpy as np
from numpy.typing import NDArray
from pydantic import BaseModel

if TYPE_CHECKING:
    from benchmarks.torch_client import ModuleEngine

Vector = NDArray[np.float32]
SETTINGS = "settings.json"
"""File with the workload as settings of a fedbus run."""


class Recipe(BaseModel):
    """The settings of a workload, which all frameworks follow.

    ``learning_rates``, ``cohorts`` and ``seeds`` have one entry per round. A cohort lists the users of its round, and
    ``seeds`` has one seed for each of them. ``trained`` lists the parameters that clients train and send, in their
    order. ``trains`` selects the images to train on: none, the misclassified ones, or all.
    """

    model: str
    trained: list[str]
    mean: tuple[float, ...]
    std: tuple[float, ...]
    label_smoothing: float
    trains: Literal["nothing", "mismatches", "all"]
    batch_size: int
    learning_rates: list[float]
    users: int
    cohorts: list[list[int]]
    seeds: list[list[int]]

    @property
    def rounds(self) -> int:
        """Number of rounds. The first round is 1."""
        return len(self.cohorts)


class Task:
    """A prepared workload. Weights and data are loaded only when a process needs them."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self.recipe = Recipe.model_validate_json((folder / "recipe.json").read_text())

    @cached_property
    def initial(self) -> Vector:
        """The trainable parameters that the first round starts from."""
        with np.load(self._folder / "weights.npz") as weights:
            return np.concatenate([weights[name].ravel() for name in self.recipe.trained])

    def client(self) -> Client:
        """Return a client that trains users and evaluates models."""
        return Client(self._folder, self.recipe)


class Client:
    """Trains users and evaluates models. Model and data stay in memory between calls."""

    def __init__(self, folder: Path, recipe: Recipe) -> None:
        self._folder = folder
        self._recipe = recipe
        self._arrays: dict[str, NDArray[Any]] = {}

    def train(self, model: Vector, round: int, place: int) -> Vector:
        """Train the user at index ``place`` of the round's cohort. Return the new parameters."""
        recipe = self._recipe
        if recipe.trains == "nothing":
            return model
        import torch

        from benchmarks.torch_client import User, train_all, train_mismatches

        # Each core trains another user at the same time.
        torch.set_num_threads(1)
        number = recipe.cohorts[round - 1][place]
        seed = recipe.seeds[round - 1][place]
        user = User(str(number), self._array("images")[number], self._array("labels")[number])
        pixels = self._pixels(user.images)
        self.engine.set_learning_rate(recipe.learning_rates[round - 1])
        if recipe.trains == "all":
            train_all(self.engine, model, user, pixels, recipe.batch_size, seed)
        else:
            train_mismatches(self.engine, model, user, pixels, self._table, seed)
        return self.engine.parameters()

    def accuracy(self, model: Vector) -> float:
        """Return the accuracy of these parameters on the held-out images."""
        import torch

        from benchmarks.torch_client import accuracy

        # No client trains during the evaluation, so it can use all cores.
        torch.set_num_threads(os.cpu_count() or 1)
        self.engine.load_parameters(model)
        return accuracy(self.engine, self._held_out, self._array("held_out_labels"))

    def _array(self, name: str) -> NDArray[Any]:
        """Return one of the data arrays. It is memory-mapped, so only the used parts are read from disk."""
        if name not in self._arrays:
            self._arrays[name] = np.load(self._folder / f"{name}.npy", mmap_mode="r")
        return self._arrays[name]

    def _pixels(self, images: NDArray[np.uint8]) -> Vector:
        from fedbus.artifacts.pixels import to_pixel_values

        return to_pixel_values(images, self._table)

    @cached_property
    def _held_out(self) -> Vector:
        return self._pixels(self._array("held_out_images"))

    @cached_property
    def _table(self) -> Vector:
        from fedbus.artifacts.pixels import pixel_table

        return pixel_table(self._recipe.mean, self._recipe.std)

    @cached_property
    def engine(self) -> ModuleEngine:
        """The model in torch."""
        import torch

        from benchmarks.peers.models import MODELS
        from benchmarks.torch_client import ModuleEngine

        module = MODELS[self._recipe.model]()
        with np.load(self._folder / "weights.npz") as weights:
            module.load_state_dict({name: torch.from_numpy(weights[name]) for name in weights.files})
        for name, parameter in module.named_parameters():
            parameter.requires_grad_(name in self._recipe.trained)
        trained = [module.get_parameter(name) for name in self._recipe.trained]
        return ModuleEngine(module, trained, label_smoothing=self._recipe.label_smoothing)


class Progress:
    """Records the end of each round and evaluates its model."""

    def __init__(self, task: Task, out: Path) -> None:
        self._client = task.client()
        self._out = out
        self._times: list[float] = []
        self._accuracies: list[float] = []
        self._first: Vector | None = None

    def evaluated(self, model: Vector) -> float:
        """Return a model's accuracy. Call this once with the initial model, and once after each round."""
        if self._first is None:
            self._first = model.copy()
        # fedbus does not evaluate a model again that training has not changed.
        unchanged = bool(self._accuracies) and np.array_equal(model, self._first)
        accuracy = self._accuracies[0] if unchanged else self._client.accuracy(model)
        self._accuracies.append(accuracy)
        self._times.append(time.monotonic())
        print(f"round {len(self._times) - 1}: accuracy {accuracy:.4f}", flush=True)
        return accuracy

    def write(self) -> None:
        """Write the duration and accuracy of all rounds."""
        seconds = [end - start for start, end in pairwise(self._times)]
        self._out.write_text(Rounds(seconds=seconds, accuracies=self._accuracies).model_dump_json())


class Rounds(BaseModel):
    """Results of a run: the seconds of each round, and the accuracies of the initial model and after each round.

    ``arithmetic`` is the share of the cores' time inside the engine. Only ``fedbus.simulate`` measures it.
    """

    seconds: list[float]
    accuracies: list[float]
    arithmetic: float | None = None
