"""Replay the labeller: derive each user's labels again, and compare them with the recorded event."""

from __future__ import annotations

from dataclasses import replace

from fedbus.agents.core.labels.errors import LabellingError
from fedbus.agents.core.labels.labels import UserLabels, images_labelled, reconstruct_raw_labels, settle
from fedbus.agents.core.labels.matching import LabelMatcher
from fedbus.agents.core.labels.simulated import SimulatedLabeller
from fedbus.agents.core.schemas.events import ImagesLabelled, RunStarted
from fedbus.agents.core.schemas.run_config import OWN_LABELLER
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.bus.recording.migration import edge_of
from fedbus.bus.schemas.envelope import Stored
from fedbus.replays.outcome import Replay
from fedbus.replays.recorded import Objects


class LabellerReplay:
    """Repeats the labelling with the run's config and data.

    With the provider ``truth``, the labels are computed again from the true labels in the dataset. A recording lacks
    the raw labels of other providers, and the true labels of an edge site. In these cases, the raw labels are
    reconstructed from the recorded event. The replay then checks only how they were matched to the classes.

    The labels of an own labeller are taken as they were recorded.
    """

    def __init__(self, started: RunStarted, dataset: RunDataset, objects: Objects) -> None:
        self._started = started
        self._dataset = dataset
        self._users = {user.user: user for user in dataset.users}
        self._matcher = LabelMatcher(dataset.classes)
        self._truth = objects.get(dataset.truth.sha256) if dataset.truth is not None else None
        self._labeller: SimulatedLabeller | None = None

    def check(self, stored: Stored, outcome: Replay) -> None:
        """Label the user's examples again, if this event has their labels, and add any differences to ``outcome``."""
        data = stored.event.data
        if not isinstance(data, ImagesLabelled):
            return
        outcome.checked["labeller"] += 1
        user = self._users.get(data.user)
        what = f"the labels of {data.user}"
        if user is None:
            # The dataset has no such user.
            outcome.differ(stored.sequence, "labeller", what, data, None)
            return
        if data.provider == OWN_LABELLER or stored.event.is_foreign:
            outcome.own_agents["labeller"] = data.model or data.provider
            outcome.compare(stored.sequence, "labeller", f"{what} (shard)", data.shard.sha256, user.examples.sha256)
            return
        try:
            labels = self._labels(data)
        except LabellingError as error:
            outcome.differ(stored.sequence, "labeller", what, data, error.message)
            return
        # The provider is not called, so all else that comes from it is taken over.
        labels = replace(labels, by_person=data.by_person, labeller_weight=data.labeller_weight, weights=data.weights)
        expected = images_labelled(
            self._started, user, labels, prompt_version=data.prompt_version, notice=data.notice, answers=data.answers
        )
        for field in ImagesLabelled.model_fields:
            recorded = getattr(data, field)
            replayed = getattr(expected, field)
            outcome.compare(stored.sequence, "labeller", f"{what} ({field})", recorded, replayed)

    def _labels(self, data: ImagesLabelled) -> UserLabels:
        """Derive a user's labels from the true ones if they are at hand, or else from the reconstructed raw labels."""
        if self._started.config.labelling.provider != "truth" or self._truth is None or edge_of(data.shard):
            return settle(reconstruct_raw_labels(data, self._dataset.classes), self._matcher)
        if self._labeller is None:
            self._labeller = SimulatedLabeller(
                self._truth,
                classes=len(self._dataset.classes),
                error_rate=self._started.config.labelling.error_rate,
                seed=self._started.config.seed,
            )
        return self._labeller.label(data.user)
