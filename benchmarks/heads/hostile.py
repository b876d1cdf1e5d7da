"""Measure what one hostile visitor in five does to a head from class sums, with and without trusted examples."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np

from benchmarks.heads.study import Study, write_examples
from benchmarks.visitors.rounds import PLACES, Crowd, in_groups
from fedbus.agents.core.learning.class_sums import ClassSums, unit_rows
from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.learning.task import TaskResult
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.class_sums.gate import LARGEST_GAP

VISITORS = 100
ANSWERS_OF_EACH = 3
TRUSTED_OF_A_CLASS = 5
CLAIMED = 20
"""Examples that a crafted update claims, which is the most that a run takes by default."""
Craft = Callable[[Floats, int], Floats]
"""Returns a harmful vector for a class, from the true means of all classes."""
CRAFTS: dict[str, Craft] = {
    "the opposite of the class": lambda means, label: -means[label],
    "the mean of another class": lambda means, label: means[label - 1],
    "the difference to another class": lambda means, label: means[label - 1] - means[label],
}


class Crafters(Crowd):
    """Visitors of whom the hostile ones know the means of all classes, and the gate, which is the base model."""

    def __init__(self, study: Study, craft: Craft, base_model: bytes | None) -> None:
        super().__init__(study.artifacts, (study.held_out.examples, study.held_out.labels))
        units = unit_rows(study.features)
        labels = study.users.labels
        self._means = np.stack([units[labels == label].mean(axis=0) for label in range(len(study.classes))])
        self._length = float(np.linalg.norm(study.features, axis=1).mean())
        self._gate = None if base_model is None else self._length * study.weights_of(base_model)[0]
        self._craft = craft

    def hostile_update(self, task: TaskAssigned, spec: TaskSpec, honest: TaskResult) -> bytes:
        """Return many copies of a crafted vector. Each round attacks another class."""
        classes = len(self._means)
        label = task.round % classes
        vector = self._length * self._past_the_gate(self._craft(self._means, label), label)
        return ClassSums.of([vector] * CLAIMED, [label] * CLAIMED, classes).integers().tobytes()

    def _past_the_gate(self, vector: Floats, label: int) -> Floats:
        """Change a vector in small steps, until the gate just accepts it."""
        while True:
            vector = vector / np.linalg.norm(vector)
            if self._gate is None:
                return vector
            logits = self._gate @ vector
            if logits.max() - logits[label] < 0.99 * LARGEST_GAP:
                return vector
            towards_label = self._gate[label] - self._gate[logits.argmax()]
            vector += 0.005 * towards_label / np.linalg.norm(towards_label)


def trusted_examples(study: Study) -> Path:
    """Write the last few examples of each class, and return their path."""
    trusted = []
    for name in study.classes:
        of_class = [example for example in study.examples if example.label == name]
        trusted += of_class[-TRUSTED_OF_A_CLASS:]
    return write_examples(trusted, study.folder / "trusted")


async def accuracies(study: Study, trusted: Path | None) -> dict[str, float]:
    """Return the accuracy after all visitors, by what the hostile ones do."""
    settings: dict[str, Any] = {"strategy": "class-sums", "sources": {"trusted": trusted} if trusted else {}}
    answers = slice(VISITORS * ANSWERS_OF_EACH)
    honest = in_groups((study.users.examples[answers], study.users.labels[answers]), ANSWERS_OF_EACH)
    lying = list(honest)
    lying[::PLACES] = [(examples, (labels + 1) % len(study.classes)) for examples, labels in honest[::PLACES]]

    crowd = Crowd(study.artifacts, (study.held_out.examples, study.held_out.labels))
    base, *_, last = await crowd.teach(honest, **settings)
    models = {"before the first answer": base, "all are honest": last}
    models["wrong labels"] = (await crowd.teach(lying, **settings))[-1]
    for name, craft in CRAFTS.items():
        crafters = Crafters(study, craft, base if trusted else None)
        models[name] = (await crafters.teach(honest, has_enemy=True, **settings))[-1]
    return {name: study.score(model).accuracy for name, model in models.items()}
