"""The events that score a model."""

from __future__ import annotations

from typing import Annotated, Any, ClassVar, Literal, Self

from pydantic import Field, model_validator

from fedbus.agents.core.schemas.criterion import DEFAULT_CRITERION
from fedbus.agents.core.schemas.events.base import EVALUATOR, RoundPayload, UserPayload
from fedbus.agents.core.schemas.fits import Calibration, RowsDescription
from fedbus.agents.core.schemas.real_users import Problem, UserSums
from fedbus.agents.core.schemas.results import LARGEST_LOSS, Count, Halves, Score, UnseenCounts
from fedbus.agents.core.schemas.run_config import CriterionText
from fedbus.agents.core.schemas.side_by_side import MOST_SCORED_PHOTOS, PHOTO_MEASURES, PooledSideBySide, SideBySide
from fedbus.agents.core.schemas.site_limits import MAX_SITES
from fedbus.bus.schemas.payload import GATEWAY, Document, Upgrades
from fedbus.bus.schemas.values import MAX_SHORT_TEXT, Frozen, Name, Ref, Sha256, ShortText, optional

Lack = Literal["scores", "base_scores"]
LACKS: dict[Lack, str] = {"scores": "no scores", "base_scores": "no scores of the base model"}
"""The words with which ``EvaluationFailed.reason`` begins. Stored events have no other code, so they must stay."""


class UserEvaluated(UserPayload):
    """A real user has measured a round's model on its own test examples, or there is a reason why it has not.

    The gateway answers for an absent user. When all users have an answer, the evaluator pools them.
    """

    TYPE = "user.evaluated"
    PUBLISHERS = (GATEWAY,)
    model: Sha256 = Field(description="SHA-256 of the evaluated model")
    examples: Count = optional(0, "number of the user's test examples")
    score: Score | None = optional(None, "score of the model on them")
    alone: Score | None = optional(None, "score of the user's local-only baseline after as many rounds")
    sums: Annotated[Ref | None, Document(UserSums)] = optional(None, "JSON object (UserSums): what the evaluator pools")
    problem: Problem | None = optional(None, "why there are no scores")
    description: RowsDescription | None = optional(
        None, "only for the last model of a fit without secure aggregation: its rows"
    )
    side_by_side: SideBySide | None = optional(
        None, "only if a teacher labels the sites' photos, and in place of all other figures"
    )

    def public(self) -> Self:
        """Keep only that the user has answered, and the reference that garbage collection needs."""
        public = {name: getattr(self, name) for name in ("run", "round", "user", "model", "sums", "problem")}
        return type(self)(**public)


class SiteEvaluation(Frozen):
    """The body of ``POST /site/evaluations``. The gateway stores the sums, and adds their reference to the event."""

    event: UserEvaluated
    sums: UserSums | None = None

    @model_validator(mode="after")
    def _has_sums_or_problem(self) -> Self:
        event = self.event
        if event.side_by_side:
            figures = (self.sums, event.examples, event.score, event.alone, event.description, event.problem)
            is_consistent = not any(figures) and event.side_by_side.photos <= MOST_SCORED_PHOTOS
        elif self.sums:
            examples = sum(part.examples for part in self.sums.parts)
            is_consistent = event.score is not None and event.problem is None and event.examples == examples
        else:
            is_consistent = event.score is None and event.problem is not None and event.examples == 0
        # Only the gateway may set the reference.
        if event.sums or not is_consistent:
            raise ValueError("an evaluation has a problem, side_by_side, or a score with the sums of as many examples")
        return self


def _finite_losses(data: dict[str, Any]) -> dict[str, Any]:
    """Upgrade format 1 to 2. Format 1 has null for a loss that is not finite, format 2 has ``LARGEST_LOSS``."""
    upgraded = dict(data)
    for name in ("base", "updated"):
        score = data.get(name)
        if isinstance(score, dict) and score.get("loss", 0.0) is None:
            upgraded[name] = score | {"loss": LARGEST_LOSS}
    return upgraded


class ModelEvaluated(RoundPayload):
    """The evaluator measured a model on the test examples, and compared it with the run's base model.

    The event of round 0 evaluates the base model itself.
    """

    TYPE = "model.evaluated"
    PUBLISHERS = (EVALUATOR,)
    UPGRADES: ClassVar[Upgrades] = {1: _finite_losses}
    model: Sha256 = Field(description="SHA-256 of the evaluated model")
    images: int = Field(ge=1, description="number of test examples")
    base: Score = Field(description="score of the run's base model")
    updated: Score = Field(description="score of the evaluated model")
    base_halves: Halves | None = optional(
        None, "scores of the base model on the validation split and the test split; null if there are too few"
    )
    updated_halves: Halves | None = optional(None, "the same for the evaluated model")
    unseen: UnseenCounts | None = optional(None, "only if some of the test photos show things that no user has")
    details: Ref | None = Field(
        default=None,
        description="JSON object: accuracy and AUC by class, and confusion matrix, of both models; null if the users' "
        "own code evaluates",
    )
    best_by: CriterionText = optional(DEFAULT_CRITERION, "criterion of the best round; a copy from the run's settings")
    users: Annotated[tuple[Name, ...], Field(max_length=MAX_SITES)] = optional(
        (), "the real users whose scores are pooled; only evaluations with the same ones are comparable"
    )
    by_code: bool = optional(False, "true if the own code of a simulation has computed the scores")
    evaluator: Name | None = optional(
        None, "name of an evaluator that replaces the built-in one; it may use other examples than the test set"
    )
    runtime: ShortText | None = optional(
        None, "library, version and kind of processor that computed frozen layers in int8"
    )
    calibration: Calibration | None = optional(
        None,
        "only in fits, whose newest model counts as the best: groups of test rows; empty before the last model",
    )
    side_by_side: Annotated[tuple[PooledSideBySide, ...], Field(max_length=len(PHOTO_MEASURES))] = optional(
        (),
        "only if a teacher labels the sites' photos: the sites' counts, added up for each measure; base and updated "
        "are then empty, because the labels differ between rounds",
    )

    @property
    def pools(self) -> tuple[tuple[str, ...], ...]:
        """The sites behind each of the figures that are pooled separately."""
        return tuple(pool.users for pool in self.side_by_side) or (self.users,)

    @model_validator(mode="after")
    def _is_complete(self) -> Self:
        needed = (self.details, self.base.accuracy, self.base.loss, self.updated.accuracy, self.updated.loss)
        if not (self.users or self.by_code) and None in needed:
            raise ValueError("only own code can leave out details, accuracy or loss: add them, or set by_code")
        if self.unseen and self.unseen.images >= self.images:
            raise ValueError("unseen must count only some of the test examples")
        return self


class EvaluationFailed(RoundPayload):
    """The evaluator could not evaluate a model. An operator can retry it from the dead letter queue."""

    TYPE = "evaluation.failed"
    PUBLISHERS = (EVALUATOR,)
    model: Sha256 = Field(description="SHA-256 of the model without a score")
    reason: ShortText = Field(description="the reason as a sentence")

    @classmethod
    def for_lack(cls, lack: Lack, answer: UserEvaluated, why: str) -> Self:
        """Return the failure of the evaluation that a site's answer belongs to."""
        reason = f"{LACKS[lack]}: {why}"[:MAX_SHORT_TEXT]
        return cls(run=answer.run, round=answer.round, model=answer.model, reason=reason)

    @property
    def lack(self) -> Lack | None:
        """What no site has sent, which is its right. None if the evaluator itself has failed."""
        if self.reason.startswith(LACKS["base_scores"]):
            return "base_scores"
        return "scores" if self.reason.startswith(LACKS["scores"]) else None
