"""The label provider ``openai``, which asks a vision model behind the OpenAI API."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Sequence

from fedbus.agents.core.labels.labels import UserLabels, settle
from fedbus.agents.core.labels.matching import LabelMatcher
from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.core.schemas.run_dataset import UserShard
from fedbus.agents.labeller.batch_labelling import BatchLabeller, batch_labeller, check_limit
from fedbus.agents.labeller.command_context import FOR_RUNS, CommandContext
from fedbus.agents.labeller.costs import NOTHING
from fedbus.agents.labeller.providers import LoadImages
from fedbus.agents.labeller.settings import LabellerSettings


class OpenAIProvider:
    """Ask the model about each user's images, and match its answers to the classes."""

    def __init__(
        self, labeller: BatchLabeller, spec: LabellingSpec, settings: LabellerSettings, load: LoadImages
    ) -> None:
        self._model = spec.model
        self.prompt_version: str | None = labeller.prompt_version
        self.users_at_once = spec.concurrency
        self._labeller, self._load, self._max_cost = labeller, load, settings.max_cost
        self._matcher = LabelMatcher(labeller.prompt.classes, threshold=settings.match_threshold)

    async def label(self, user: UserShard) -> UserLabels:
        """Return the user's labels. Images without a usable answer are dropped."""
        return settle(await self._labeller.answers(await self._load(user.shard)), self._matcher)

    async def check_cost(self, users: Sequence[UserShard]) -> None:
        """Estimate the cost of labelling these users, if there is a limit.

        Raises:
            CostLimitError: the estimate is above the limit, or the model's price is unknown.
        """
        if self._max_cost is None:
            return
        total, seen = NOTHING, set[str]()
        for user in users:
            total += self._labeller.estimate(await self._load(user.shard), seen)
        check_limit(total, self._max_cost, self._model, FOR_RUNS)


@contextlib.asynccontextmanager
async def openai_provider(
    classes: Sequence[str],
    spec: LabellingSpec,
    settings: LabellerSettings,
    load: LoadImages,
    command: CommandContext = FOR_RUNS,
) -> AsyncIterator[OpenAIProvider]:
    """Yield the provider for one run, and close its connections and its cache at the end.

    Raises:
        LabellingError: the API key is missing, or the cache cannot be used.
    """
    async with batch_labeller(classes, spec, settings, command) as labeller:
        yield OpenAIProvider(labeller, spec, settings, load)
