"""Label a run's users with a provider, and add the true labels that a person has given some of their photos."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from itertools import batched

from pydantic import ValidationError

from fedbus.agents.core.labels.combining import true_labels_of, weighted, with_answers, with_true_labels
from fedbus.agents.core.labels.errors import LabellingError
from fedbus.agents.core.labels.labels import UserLabels
from fedbus.agents.core.labels.teaching import Teaching
from fedbus.agents.core.learning.label_weights import weighs_labels
from fedbus.agents.core.schemas.photo_labels import MAX_WEIGHTS, Answer, UserPhotos
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.agents.labeller.providers import Provider
from fedbus.bus.interface import Objects
from fedbus.bus.process.tasks import gather_or_cancel
from fedbus.bus.schemas.problems import describe_error

_SAMPLE = 500
"""This many photos show which classes occur. A user's own photos add to them."""


class WithTrueLabels:
    """Gives the final labels of a run's users. Create it with ``measured``.

    The users of earlier versions have no ``photos``. They keep the provider's labels as they are.
    """

    def __init__(self, provider: Provider, config: RunConfig, classes: int, photos: dict[str, UserPhotos]) -> None:
        self._provider = provider
        self._has_weights = weighs_labels(config)
        self._classes = classes
        self._photos = photos
        self._asked: dict[str, UserLabels] = {}
        self._rows: dict[str, slice] = {}
        self._learn([], {}, set())

    @classmethod
    async def measured(
        cls, provider: Provider, config: RunConfig, dataset: RunDataset, objects: Objects
    ) -> WithTrueLabels:
        """Read the true labels, and label the photos on which all weights depend.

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
        if user.user not in self._photos:
            return await self._provider.label(user)
        labels = self._asked.pop(user.user, None) or await self._ask(user)
        labels = with_true_labels(labels, self._photos[user.user])
        if not self._has_weights:
            return labels
        if rows := self._rows.get(user.user):
            return weighted(labels, self._lesson.guesses[rows], self._weights[rows], self._lesson.guess_weight)
        lesson = self._lesson.for_others(Teaching.of(labels.answers, self._classes))
        return weighted(labels, lesson.guesses, lesson.weights(self._lesson.guesses), lesson.guess_weight)

    async def measure(self, all_users: Sequence[UserShard]) -> None:
        """Label those users on whom the weights of all depend, if the run has weights."""
        if not self._has_weights:
            return
        users = [user for user in all_users if user.user in self._photos]
        await self._ask_all([user for user in users if true_labels_of(self._photos[user.user])])
        if self._provider.min_probability is not None:
            await self._ask_further([user for user in users if user.user not in self._asked])
        answers: list[Answer] = []
        true_labels: dict[int, int] = {}
        in_folders: set[int] = set()
        for name, labels in self._asked.items():
            start = len(answers)
            answers += labels.answers
            self._rows[name] = slice(start, len(answers))
            own = true_labels_of(self._photos[name])
            true_labels |= {start + index: label for index, label in own.items()}
            in_folders |= {start + index for index in own.keys() - self._photos[name].reviewed}
        await asyncio.to_thread(self._learn, answers, true_labels, in_folders)

    async def _ask_further(self, users: Sequence[UserShard]) -> None:
        """Ask about all photos if true labels are carried over to them, and else about a sample."""
        answers = [answer for labels in self._asked.values() for answer in labels.answers]
        carries_over = any(answer.embedding for answer in answers)
        asked = len(answers)
        for user in users:
            if asked >= _SAMPLE and not carries_over:
                return
            await self._ask_all([user])
            asked += len(self._asked[user.user].answers)

    def _learn(self, answers: Sequence[Answer], true_labels: Mapping[int, int], in_folders: set[int]) -> None:
        self._lesson = Teaching.of(answers, self._classes).after(true_labels, in_folders=in_folders)
        self._weights = self._lesson.weights(self._lesson.guesses)

    async def _ask_all(self, users: Sequence[UserShard]) -> None:
        for group in batched(users, self._provider.users_at_once, strict=False):
            for user, labels in zip(group, await gather_or_cancel(map(self._ask, group)), strict=True):
                self._asked[user.user] = labels

    async def _ask(self, user: UserShard) -> UserLabels:
        labels = await self._provider.label(user)
        files = self._photos[user.user].files
        if len(files) != len(labels.labels):
            raise LabellingError(f"{user.user} has {len(labels.labels)} photos, but {len(files)} files")
        return with_answers(labels, least=self._provider.min_probability if self._has_weights else None)


async def _photos_of(user: UserShard, dataset: RunDataset, objects: Objects) -> UserPhotos:
    assert user.photos is not None
    try:
        photos = UserPhotos.model_validate_json(await objects.get(user.photos))
    except ValidationError as error:
        raise LabellingError(f"the true labels of {user.user} are malformed: {describe_error(error)}") from None
    if any(label is not None and label >= len(dataset.classes) for label in photos.true_labels):
        raise LabellingError(f"a true label of {user.user} is not one of the run's {len(dataset.classes)} classes")
    return photos
