"""Label a run's users with a provider, and add the true labels that a person has given some of their photos."""

from __future__ import annotations

from collections.abc import Sequence

from pydantic import ValidationError

from fedbus.agents.core.labels.combining import comparisons_of, labeller_weight, weighted, with_true_labels
from fedbus.agents.core.labels.errors import LabellingError
from fedbus.agents.core.labels.labels import UserLabels
from fedbus.agents.core.learning.label_weights import weighs_labels
from fedbus.agents.core.schemas.photo_labels import MAX_WEIGHTS, UserPhotos
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.agents.labeller.providers import Provider
from fedbus.bus.interface import Objects
from fedbus.bus.process.tasks import gather_or_cancel
from fedbus.bus.schemas.problems import describe_error


class WithTrueLabels:
    """Gives the final labels of a run's users. Create it with ``measured``.

    The users of earlier versions and of edges have no ``photos``. They keep the provider's labels as they are.
    """

    def __init__(self, provider: Provider, config: RunConfig, classes: int, photos: dict[str, UserPhotos]) -> None:
        self._provider = provider
        self._has_weights = weighs_labels(config)
        self._classes = classes
        self._photos = photos
        self._weight = 1.0
        self._measured: dict[str, UserLabels] = {}

    @classmethod
    async def measured(
        cls, provider: Provider, config: RunConfig, dataset: RunDataset, objects: Objects
    ) -> WithTrueLabels:
        """Read the true labels, and measure the labeller against them, because all weights depend on that.

        Raises:
            LabellingError: the true labels are malformed, or the provider fails.
        """
        photos = {user.user: await _photos_of(user, dataset, objects) for user in dataset.users if user.photos}
        labeller = cls(provider, config, len(dataset.classes), photos)
        await labeller.measure(dataset.users)
        return labeller

    @property
    def notice(self) -> str:
        """What the operator has to know about the labels, or an empty text."""
        most = max((len(photos.files) for photos in self._photos.values()), default=0)
        if self._provider.notice or not self._has_weights or most <= MAX_WEIGHTS:
            return self._provider.notice
        return (
            f"a user has {most:,} photos, and only up to {MAX_WEIGHTS:,} can have probabilities and weights, so each "
            "of its labels counts once; divide the photos among more users"
        )

    async def label(self, user: UserShard) -> UserLabels:
        """Return a user's labels. Raise as ``Provider.label``."""
        labels = self._measured.pop(user.user, None) or await self._ask(user)
        photos = self._photos.get(user.user)
        if photos is None:
            return labels
        labels = with_true_labels(labels, photos)
        if not self._has_weights:
            return labels
        least = self._provider.min_probability
        return weighted(labels, photos, weight=self._weight, classes=self._classes, least=least)

    def _has_true_labels(self, user: UserShard) -> bool:
        photos = self._photos.get(user.user)
        return photos is not None and any(label is not None for label in photos.true_labels)

    async def measure(self, all_users: Sequence[UserShard]) -> None:
        """Find the labeller's weight, if the run has weights. This labels the users that have true labels."""
        if not self._has_weights:
            return
        users = [user for user in all_users if self._has_true_labels(user)]
        at_once = self._provider.users_at_once
        comparisons = []
        for start in range(0, len(users), at_once):
            group = users[start : start + at_once]
            for user, labels in zip(group, await gather_or_cancel(map(self._ask, group)), strict=True):
                self._measured[user.user] = labels
                comparisons += comparisons_of(labels, self._photos[user.user])
        total = sum(len(photos.files) for photos in self._photos.values())
        self._weight = labeller_weight(comparisons, total, self._classes)

    async def _ask(self, user: UserShard) -> UserLabels:
        labels = await self._provider.label(user)
        photos = self._photos.get(user.user)
        if photos is not None and len(photos.files) != len(labels.labels):
            raise LabellingError(f"{user.user} has {len(labels.labels)} photos, but {len(photos.files)} files")
        return labels


async def _photos_of(user: UserShard, dataset: RunDataset, objects: Objects) -> UserPhotos:
    assert user.photos is not None
    try:
        photos = UserPhotos.model_validate_json(await objects.get(user.photos))
    except ValidationError as error:
        raise LabellingError(f"the true labels of {user.user} are malformed: {describe_error(error)}") from None
    if any(label is not None and label >= len(dataset.classes) for label in photos.true_labels):
        raise LabellingError(f"a true label of {user.user} is not one of the run's {len(dataset.classes)} classes")
    return photos
