"""Describe a run in one line of ``GET /runs``."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from pydantic import TypeAdapter

from fedbus.agents.core.client_protocol.open_run import OpenRunState
from fedbus.agents.core.schemas.criterion import DEFAULT_CRITERION, Criterion
from fedbus.agents.core.schemas.protection import SignedStatement
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.views.best import best_json
from fedbus.agents.core.views.chance import Verdict
from fedbus.agents.core.views.metric import further_criterion
from fedbus.agents.core.views.result import RunResult
from fedbus.agents.core.views.status import RunStatus, RunSummary
from fedbus.bus.schemas.values import Ref

LISTED_CLASSES = 4
"""Number of class names in a line of ``GET /runs``, which pages request every few seconds."""


@dataclass(frozen=True)
class StartFacts:
    """What the gateway keeps of a run's start, also after the run has finished. ``RunLine`` describes the fields."""

    classes: tuple[str, ...] = ()
    class_count: int = 0
    is_at_sites: bool = False
    is_fit: bool = False
    has_visitors: bool = False
    has_class_sums: bool = False
    has_rounds_on_request: bool = False

    @classmethod
    def of(cls, config: RunConfig, dataset: RunDataset | None) -> StartFacts:
        """Return the facts of a run. ``dataset`` is None if it cannot be read any more."""
        classes = dataset.classes if dataset else ()
        return cls(
            classes=classes[:LISTED_CLASSES],
            class_count=len(classes),
            is_at_sites=bool(config.sites) and config.visitors is None,
            is_fit=config.fit is not None,
            has_visitors=config.visitors is not None,
            has_class_sums=config.has_class_sums,
            has_rounds_on_request=config.rounds_on_request,
        )


@dataclass(frozen=True)
class ResultLine:
    """The model that a run's page and its download are about. ``RunLine`` has the same figures for the newest one."""

    round: int
    accuracy: float | None
    base_accuracy: float | None
    change: Verdict | None
    further: str = ""
    further_value: float | None = None


@dataclass
class RunLine:
    """A run in the response to ``GET /runs``. The response omits each field that has its default.

    If the model predicts a number instead of a class, each accuracy is R².

    Attributes:
        rounds: the number of rounds in the run's settings.
        models: how many of them are done. In an open run, a round usually counts only once its model is evaluated.
        kind: the task type, such as ``image-classification``.
        accuracy, base_accuracy: those of the newest evaluated model, and of the model before round 1.
        best_is_independent: whether ``best_accuracy`` was measured on other examples than those that chose the round.
    """

    run: str
    status: RunStatus
    rounds: int
    models: int
    users: int
    kind: str
    started_at: str
    accuracy: float | None
    base_accuracy: float | None
    best_round: int | None
    best_accuracy: float | None
    best_is_independent: bool | None
    best_by: str = DEFAULT_CRITERION
    """The criterion that has selected ``best_round``."""
    further: str = ""
    """A measure to show beside the accuracy, such as the mean recall if the accuracy hides failing classes."""
    further_value: float | None = None
    is_protected: bool = False
    """Whether clients mask their updates."""
    helpers: dict[str, SignedStatement | None] | None = None
    """Only for an open protected run: the signed promises of each helper, or null until it has joined."""
    artifacts: Ref | None = None
    """Only for an open run: the manifest of its artifacts, which describes the examples that its model takes."""
    classes: tuple[str, ...] = ()
    """The first names of the ``class_count`` classes. Every token that lists the run can read them in its manifest."""
    class_count: int = 0
    is_at_sites: bool = False
    """Whether only sites train the run. Other clients ignore it."""
    is_fit: bool = False
    """Whether the model is solved from the sums of a table, like a linear regression."""
    has_visitors: bool = False
    """Whether only the visitors of a website train the run, each on their own examples."""
    has_class_sums: bool = False
    """Whether clients send the sum of each class's feature vectors instead of training. Each example counts once."""
    has_rounds_on_request: bool = False
    """Whether an operator requests each round, so that ``rounds`` is only a limit."""
    result: ResultLine | None = None


_LINE = TypeAdapter(RunLine)


def line_as_json(
    name: str, run: RunSummary, started_at: datetime, facts: StartFacts, opened: OpenRunState | None
) -> dict[str, Any]:
    """Return a run's ``RunLine`` without the fields that have their default. ``opened`` is None after its end."""
    best: dict[str, Any] = best_json(run.best)
    criterion = run.best.criterion if run.best else Criterion()
    score = run.score
    further = _further(criterion, run.kind, score) if score else None
    result = run.result
    # A study has no evaluations. Visitors, and sites that label their own photos, may have none.
    models = run.models if facts.has_visitors or run.has.study or run.has.rounds_on_request else run.evaluated
    if run.finished:
        models = max(models, run.finished.rounds)
    line = RunLine(
        run=name,
        status=run.status,
        rounds=run.rounds,
        models=models,
        users=run.users,
        kind=run.kind,
        started_at=started_at.astimezone(UTC).isoformat(),
        accuracy=run.score.value if run.score else None,
        base_accuracy=run.base.value if run.base else None,
        best_by=str(criterion),
        further=str(further or ""),
        further_value=further.value(score) if further and score else None,
        is_protected=run.has.masks,
        **best,  # best_round, best_accuracy and best_is_independent
        helpers=_statements(opened) if opened else None,
        artifacts=opened.artifacts if opened else None,
        result=_result_line(result, criterion, run.kind) if result else None,
        **vars(facts),
    )
    return dict(_LINE.dump_python(line, mode="json", exclude_defaults=True))


def _further(criterion: Criterion, kind: str, score: Score) -> Criterion | None:
    further = further_criterion(criterion, kind, score.accuracy, score.recall)
    # A model without an accuracy shows its loss instead. ``declared`` also finds a negative loss, for which
    # ``score.loss`` is None.
    if score.accuracy is None and score.declared("loss") is not None:
        return further or Criterion("loss")
    return further


def _result_line(result: RunResult, criterion: Criterion, kind: str) -> ResultLine:
    further = _further(criterion, kind, result.score)
    return ResultLine(
        round=result.round,
        accuracy=result.score.value,
        base_accuracy=result.base.value if result.base else None,
        change=result.change,
        further=str(further or ""),
        further_value=further.value(result.score) if further else None,
    )


def _statements(run: OpenRunState) -> dict[str, SignedStatement | None] | None:
    """Return each helper's statement, which is None until it joins. Return None for a run without helpers."""
    return {name: run.joined.get(name) for name in run.protection.helpers} or None
