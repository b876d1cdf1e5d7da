"""Replay the evaluations of a run at sites, for ``fedbus replay`` and ``fedbus verify``.

Each site measures a model on its own held-out examples, and sends *sums*, such as counts of correct predictions. Its
score follows from its sums, and the evaluator *pools* those of all sites into the round's score. Repeating both steps
needs no examples, but cannot show that a sum is true.

For each round, the events come in this order: ``ModelPublished``, one ``UserEvaluated`` from each site, and then the
evaluator's ``ModelEvaluated`` or ``EvaluationFailed``.
"""

from __future__ import annotations

import math
from collections import defaultdict

from fedbus.agents.core.learning.evaluation import EvaluationDetails
from fedbus.agents.core.learning.score_sums import fits_classes
from fedbus.agents.core.schemas.events import (
    EvaluationFailed,
    ModelEvaluated,
    ModelPublished,
    RunStarted,
    UserEvaluated,
)
from fedbus.agents.core.schemas.real_users import UserSums
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.runtime.pooling import pooled_evaluation, score_of_sums, scored_classes
from fedbus.bus.errors import ObjectCorruptError, ObjectMissingError
from fedbus.bus.interface import Objects, put_document
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.schemas.envelope import Stored
from fedbus.replays import earlier_rules
from fedbus.replays.outcome import Replay

Pooled = ModelEvaluated | EvaluationFailed | str
"""The event that the sums of a round give, or why they give none."""


class PoolingReplay:
    """Computes each user's score and each pooled evaluation again. It only reads from ``objects``."""

    def __init__(self, started: RunStarted, classes: tuple[str, ...], objects: Objects) -> None:
        self._started = started
        self._classes = classes
        self._objects = objects
        self._models = {0: started.base_model.sha256}
        """The digest of each round's model."""
        self._user_evaluations = defaultdict[int, dict[str, UserEvaluated]](dict)
        """Each site's first evaluation of a model, by round and site."""

    async def check(self, stored: Stored, outcome: Replay) -> None:
        """Replay the next recorded event, if it has scores or reports their lack."""
        match data := stored.event.data:
            case ModelPublished():
                self._models.setdefault(data.round, data.model.sha256)
            case UserEvaluated():
                what = f"the scores of {data.user} in round {data.round}"
                outcome.expect(stored, "evaluator", what, await self._check_evaluation(data))
            # Only a failure for lack of scores follows from the sums. Others come from the evaluator's machine.
            case EvaluationFailed() if data.lack is None:
                pass
            case ModelEvaluated() | EvaluationFailed():
                what = f"the pooled scores of round {data.round}"
                expected = await self._pooled(data)
                if isinstance(expected, ModelEvaluated):
                    expected = earlier_rules.as_pooled_earlier(expected, data, self._started.config.best_by)
                outcome.expect(stored, "evaluator", what, expected)

    async def _check_evaluation(self, data: UserEvaluated) -> UserEvaluated | str:
        """Store a site's evaluation for pooling, and return it with the score that its sums give.

        If the evaluation is invalid, return a text that the report shows in place of the expected event.
        """
        config = self._started.config
        score = None
        examples = 0
        if data.user not in config.sites:
            return "nothing: the run has no such user"
        # ``sums`` is None if the site could not score the model.
        if data.sums is not None:
            try:
                sums = UserSums.model_validate_json(await self._objects.get(data.sums))
            except ObjectMissingError, ObjectCorruptError, ValueError:
                return "nothing: its sums are missing or damaged"
            if not fits_classes(sums, scored_classes(config.kind, self._classes)):
                return "nothing: its sums have other classes than the run"
            score = score_of_sums(config, self._classes, sums)
            examples = sum(part.examples for part in sums.parts)
        self._user_evaluations[data.round].setdefault(data.user, data)
        if score and data.score and _agree(score, data.score):
            # Events are compared exactly, so adopt the recorded score if it differs only by rounding.
            score = data.score
        return data.model_copy(update={"score": score, "examples": examples, "model": self._models.get(data.round, "")})

    async def _pooled(self, recorded: ModelEvaluated | EvaluationFailed) -> Pooled:
        """Pool a round's sums as the evaluator does. Without a teacher, that needs those of the base model too."""
        of_base = list(self._user_evaluations[0].values())
        evaluations = list(self._user_evaluations[recorded.round].values())
        config = self._started.config
        needed = (evaluations,) if config.teaches_sites else (evaluations, of_base)
        if min(map(len, needed)) < len(config.sites):
            return "nothing: the answer of a user is missing"
        sums = {data.sums.sha256: await self._objects.get(data.sums) for data in (*of_base, *evaluations) if data.sums}
        objects = MemoryObjects(sums)
        pooled = await pooled_evaluation(objects, self._started, self._classes, of_base, evaluations)
        if isinstance(pooled, ModelEvaluated) and isinstance(recorded, ModelEvaluated) and pooled.details:
            details = EvaluationDetails.model_validate_json(objects.read(pooled.details))
            earlier = await put_document(objects, earlier_rules.without_report_counts(details))
            if earlier == recorded.details:
                return pooled.model_copy(update={"details": earlier})
        return pooled


def _agree(replayed: Score, recorded: Score) -> bool:
    """Return whether two scores differ only in their last digits, which depend on the user's version of Python."""
    new = replayed.measures()
    old = recorded.measures()
    if new.keys() != old.keys():
        return False
    pairs = [(new[measure], old[measure]) for measure in new]
    pairs.append((replayed.of_class or 0, recorded.of_class or 0))
    return all(math.isclose(first, second, abs_tol=1e-12) for first, second in pairs)
