"""Teach some photos, for a comparison of Pyodide with CPython. As a program, it prints the result."""

import json

import numpy as np

from fedbus.agents.core.labels.teaching import Teaching
from fedbus.class_sums.groups import new_groups
from fedbus.class_sums.taught import TaughtSums

CLASSES = 5
SHOWN = 20


def teaching_of(photos: int, width: int) -> tuple[Teaching, list[int]]:
    """Return overlapping classes with a few wide directions, a weak teacher, and the true classes."""
    random = np.random.default_rng(0)
    truth = random.integers(CLASSES, size=photos)
    features = random.normal(size=(photos, width)) + 0.4 * random.normal(size=(CLASSES, width))[truth]
    features /= np.sqrt(np.arange(1, width + 1))
    teacher = 0.75 * random.dirichlet(np.ones(CLASSES), photos) + 0.25 * np.eye(CLASSES)[truth]
    embeddings = features.astype(np.float16).astype(np.float32)
    return Teaching(teacher.astype(np.float32), np.ones(photos, np.bool_), embeddings, True), truth.tolist()


def outcome(photos: int, width: int, label_counts: list[int]) -> dict[str, list]:
    """Return what a site has after the last of these numbers of labels."""
    teaching, truth = teaching_of(photos, width)
    first = teaching.after({})
    groups = new_groups(teaching.embeddings, first.weights(first.guesses), 10)
    for count in label_counts:
        lesson = teaching.after(dict(enumerate(truth[:count])))
    return {
        "firstOrder": first.order()[:SHOWN],
        "order": lesson.order()[:SHOWN],
        "guesses": lesson.guesses.tolist(),
        "groups": [group.photos.tolist() for group in groups],
        "sums": TaughtSums.of(groups, lesson).integers().tolist(),
    }


def outcomes() -> str:
    """Return the outcomes with fewer photos than features, and with more photos than landmarks."""
    return json.dumps([outcome(90, 131, [7]), outcome(1_300, 67, [20, 120])])


if __name__ == "__main__":
    print(outcomes())
