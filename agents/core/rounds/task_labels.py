"""Derive the labels of a simulated user's tasks from those that the labeller has published.

They differ in two cases: examples that are held back from training get no label, and hostile users get wrong ones.
"""

from __future__ import annotations

from collections.abc import Sequence

from fedbus.agents.core.rounds.attacks.backdoor_patch import patched_examples
from fedbus.agents.core.rounds.user_selection import random_generator
from fedbus.agents.core.schemas.events import ImagesLabelled, RunStarted
from fedbus.agents.core.schemas.run_config import RunConfig


def held_back(config: RunConfig, user: str, labels: Sequence[int | None]) -> frozenset[int]:
    """Return the indices of the labelled examples that the run holds back, to measure the user's accuracy on them.

    ``config.held_back`` is their fraction, and they are the same in all rounds. A user with at least two labelled
    examples holds back at least one, and trains on at least one.
    """
    labelled = [index for index, label in enumerate(labels) if label is not None]
    if not config.held_back or len(labelled) < 2:
        return frozenset()
    count = min(max(1, round(config.held_back * len(labelled))), len(labelled) - 1)
    generator = random_generator(config.seed, f"held-back/{user}")
    return frozenset(labelled[index] for index in generator.permutation(len(labelled))[:count])


def with_task_labels(started: RunStarted, labelled: ImagesLabelled) -> ImagesLabelled:
    """Return the event with the labels of the user's tasks.

    Clients predict examples without a label, but do not train on them. Hostile users can have wrong labels. Accuracies
    are measured with the original labels in ``labelled``.
    """
    labels = labelled.labels
    if labelled.user in started.attackers:
        labels = _hostile_labels(started, labelled.user, labels)
    # The weights would count a hostile user's examples in their original classes.
    weights = labelled.weights if labels == labelled.labels else ()
    if excluded := held_back(started.config, labelled.user, labelled.labels):
        labels = tuple(None if index in excluded else label for index, label in enumerate(labels))
    return labelled if labels == labelled.labels else labelled.model_copy(update={"labels": labels, "weights": weights})


def _hostile_labels(started: RunStarted, user: str, labels: tuple[int | None, ...]) -> tuple[int | None, ...]:
    """Return the labels that a hostile user trains on.

    With label-flip, class ``label`` of ``classes`` becomes ``classes - 1 - label``, as in Fang et al., Local Model
    Poisoning Attacks to Byzantine-Robust Federated Learning (2020, arXiv 1911.11815). With a backdoor, images with the
    patch get the target class.
    """
    attack = started.config.attack
    classes = started.classes
    if attack is not None and attack.kind == "label-flip" and classes is not None:
        return tuple(None if label is None else classes - 1 - label for label in labels)
    if attack is not None and attack.kind == "backdoor":
        patched = patched_examples(started.config, attack, user, len(labels))
        return tuple(attack.target if index in patched else label for index, label in enumerate(labels))
    return labels
