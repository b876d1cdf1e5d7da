"""Define the content of report.json, and build it from a run's events and the details of its newest evaluation."""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Literal

from pydantic import Field

from fedbus.agents.core.learning.scores import ConfusionCounts, EvaluationDetails
from fedbus.agents.core.schemas.class_sums import HeadCounts
from fedbus.agents.core.schemas.criterion import DEFAULT_CRITERION, Criterion
from fedbus.agents.core.schemas.engine_kinds import KINDS
from fedbus.agents.core.schemas.events import ModelEvaluated
from fedbus.agents.core.schemas.measures import Measure, ModelFigures
from fedbus.agents.core.schemas.protection import RoundPrivacy
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.run_config import Select
from fedbus.agents.core.views.classes import ClassResults, rare_classes
from fedbus.agents.core.views.cost import MEGABYTE
from fedbus.agents.core.views.doubts import run_doubts
from fedbus.agents.core.views.metric import leading_measure, metric_of
from fedbus.agents.core.views.privacy import Privacy, privacy_of
from fedbus.agents.core.views.real_user import RealUserView
from fedbus.agents.core.views.round import RoundView, TaskView, seconds_between
from fedbus.agents.core.views.run import RunView
from fedbus.agents.core.views.user_results import UserResults, UserSummary, summary_of
from fedbus.agents.core.views.visitors import Pool
from fedbus.artifacts.task_type_names import DEFAULT_TASK_TYPE
from fedbus.bus.errors import FedbusError, ObjectMissingError
from fedbus.bus.interface import EventBus
from fedbus.bus.schemas.values import Frozen, optional


class _Numbered(Frozen):
    """A base class that puts the number of the round before the other fields."""

    round: int


class _Figures(ModelFigures):
    metrics: dict[str, float] = optional({}, "further means that the users' own code reports, by name")


class RealUserReport(Frozen):
    """A user that keeps its examples, such as a site. It measures its scores on its own held-out examples."""

    user: str
    examples: int | None
    held_out: int | None
    base: Score | None
    round: int | None = Field(description="the newest round that it has scored")
    together: Score | None = Field(description="score of that round's model")
    alone_round: int | None = Field(description="its best round alone; the newest if there are only named means")
    alone: Score | None = Field(description="score of the model that it has trained alone for so many rounds")
    problem: str = Field(description="why it does not take part")
    why_no_scores: str = Field(description="why its newest answer has no scores")
    excused: dict[int, str] = Field(description="why a round went on without it, by round")


class VisitorsReport(Frozen):
    """The unverified figures of a run's visitors."""

    count: int = Field(description="browsers that have sent an update")
    new_examples: int | None = Field(description="null in a protected run")
    corrections: int | None = Field(description="new examples that the model got wrong; also null for a quantity")
    pools: list[Pool] = Field(description="scores on examples that the model had not seen")
    shared_round: int = Field(description="the round whose model pages get; 0 is the base model")
    held_back: int | None = Field(default=None, description="the newest round, if it is too much worse for pages")
    head: HeadCounts | None = Field(default=None, description="with class sums, what the model of the pages rests on")


class ClientCounts(Frozen):
    """Number of clients by kind: those that sent an update, or all that were started if their number is known.

    ``other`` counts clients with an unknown training engine.
    """

    browser: int = 0
    native: int = 0
    other: int = 0

    @property
    def total(self) -> int:
        """Number of all clients."""
        return self.browser + self.native + self.other


class RoundReport(_Figures, _Numbered):
    """One round. Numbers of examples are sums over the accepted updates. Times are in seconds.

    ``mismatched_images`` counts examples whose label differs from the prediction of the model that the round starts
    from. ``trained_images`` counts an example once for each epoch and augmented copy. ``accuracy`` and ``loss`` are
    null until the round's model was evaluated. In a protected run, the numbers of examples and ``own_accuracy`` are
    null. So are ``mismatched_images`` and ``own_accuracy`` in a simulation without predictions.
    """

    own_accuracy: float | None = Field(
        default=None,
        description="accuracy of the round's model on the users' own labelled examples; the clients of the next round "
        "measure it, so it is null for the last model",
    )
    mismatched_images: int | None = 0
    trained_images: int | None = 0
    updates_accepted: int = 0
    updates_missing: int = 0
    updates_rejected: int = 0
    left_out: tuple[str, ...] = optional((), "user, client and reason of the first ten rejected updates")
    seconds: float | None = Field(default=None, description="from round.started to model.published")
    evaluation_seconds: float | None = Field(default=None, description="from model.published to model.evaluated")
    megabytes_up: float | None = Field(default=None, description="sent by all users; null until there is a model")
    megabytes_down: float | None = Field(default=None, description="received by all users")
    model_sha256: str | None = None
    failed: str | None = Field(default=None, description="why the round ended without a model")
    code: str | None = optional(None, "error code of the failure, if it has one (see docs/errors.md)")
    privacy: RoundPrivacy | None = optional(None, "only in protected runs, once the round has its model")
    scored_by: tuple[str, ...] = optional((), "the real users whose scores are pooled")
    new_examples: int | None = optional(None, "examples that visitors report for the first time")
    corrections: int | None = optional(None, "those of them that the model got wrong")
    went_back_to: int | None = optional(None, "round of the starting model, if the operator went back")


class FinalModel(_Figures):
    """The newest model of the run, or the base model if no round has a model. With visitors, the one that they get."""

    model_sha256: str
    is_independent: bool = optional(
        False, "true in a run with a stop rule: measured on the half of the held-out examples that took no part in it"
    )


class BestModel(_Figures, _Numbered):
    """The model of the run that is the best by the criterion ``best_by``. Round 0 is the base model."""

    model_sha256: str
    is_independent: bool = Field(
        default=False,
        description="true: the round was selected on one half of the held-out examples, and measured on the other; "
        "false: both on all of them, so that the scores are usually a little too good",
    )


class LabelsReport(Frozen):
    """How the users' examples were labelled."""

    provider: str
    model: str | None
    error_rate: float = Field(default=0.0, description="share of labels made wrong on purpose, to simulate errors")
    images: int
    dropped: dict[str, int] = Field(description="images without a label, by reason")
    prompt_tokens: int
    completion_tokens: int


class ClassReport(Frozen):
    """One class of the held-out examples. Values are fractions of 1, or null if the class has no examples.

    ``base`` and ``final`` are the accuracies of the base model and the newest model. The four measures are those of the
    newest model on all held-out examples.
    """

    name: str
    images: int
    base: float | None
    final: float | None
    precision: float | None = None
    recall: float | None = None
    f1: float | None = None
    auc: float | None = None
    is_rare: bool = optional(False, "true if it has at most a quarter of the examples of the average class")


class Confusion(Frozen):
    """Confusion matrices of the base model and the newest model, as numbers of examples ``[true][predicted]``."""

    base: ConfusionCounts
    final: ConfusionCounts


class TimeReport(Frozen):
    """Durations of the run's steps in seconds.

    The clients measure ``predict`` and ``train``. These are sums over all accepted updates. ``overhead_share`` is the
    share of the clients' wall time that is not spent on either. In a protected run, these three are null.
    """

    labelling: float | None = Field(description="from run.started to the last user's labels")
    rounds: float = Field(description="from the first round.started to the last model.published")
    predict: float | None
    train: float | None
    evaluation: float = Field(description="from model.published to model.evaluated, over all rounds")
    overhead_share: float | None


class CostReport(Frozen):
    """What the rounds with a model cost in all. ``agents/core/views/cost.py`` defines what counts."""

    megabytes_up: float = 0.0
    megabytes_down: float = 0.0
    seconds: float = Field(default=0.0, description="from round.planned to model.published, over all rounds")
    is_virtual: bool = Field(default=False, description="true if the seconds are those of simulated devices")


class RunReport(Frozen):
    """Report on a finished or open run.

    Accuracies are fractions of 1, losses are mean cross-entropies in nats, and times are in seconds. ``wall_seconds``
    is the time from the run's start to its latest event.

    For a quantity, accuracies are R², losses are squared errors in its standard deviations, and results by class are
    left out. If an earlier version evaluated the run, there is no AUC, and a round has the other means over the classes
    only if its details were read.
    """

    run: str
    status: Literal["running", "completed", "failed", "cancelled"]
    reason: str = ""
    warnings: tuple[str, ...] = optional((), "that the model is no better than a guess, and findings of the data")
    seed: int
    users: int
    images_per_user: int | None = Field(description="null for real users")
    kind: str = DEFAULT_TASK_TYPE
    select: Select | None = "mismatched"
    batch_size: int | None = Field(default=None, description="null: a step is one image with its augmented copies")
    augmentations: int | None = Field(description="null if own code trains, like select and batch_size")
    held_out_images: int | None = None
    clients: ClientCounts
    base: Score | None
    base_own_accuracy: float | None = Field(
        default=None, description="accuracy of the base model on the users' own labelled examples"
    )
    rounds: tuple[RoundReport, ...]
    final: FinalModel
    best_by: str = Field(default=DEFAULT_CRITERION, description="criterion of the best round")
    best: BestModel | None = Field(default=None, description="null until a model was evaluated")
    wall_seconds: float
    labels: LabelsReport | None = None
    per_class: tuple[ClassReport, ...] = ()
    confusion: Confusion | None = None
    user_results: UserSummary | None = optional(None, "accuracy for each user")
    time: TimeReport
    cost: CostReport = CostReport()
    privacy: Privacy | None = optional(None, "only in protected runs")
    real_users: tuple[RealUserReport, ...] = optional((), "the users who keep their examples, such as sites")
    base_scored_by: tuple[str, ...] = optional((), "those whose scores of the base model are pooled")
    visitors: VisitorsReport | None = optional(
        None, "only in runs with visitors, whose users are the places of a round"
    )

    @property
    def metric(self) -> Measure:
        """The main measure: accuracy or R². With real users, it is their ``leading_measure``."""
        # The base model has no measures if own code could not evaluate it.
        scores = (self.base, *(user.together for user in self.real_users))
        score = next((each for each in scores if each and each.measures()), None)
        if not (score and self.real_users):
            return metric_of(self.kind)
        return leading_measure(Criterion.parse(self.best_by), score)

    @property
    def has_user_figures(self) -> bool:
        """Whether the updates reported their counts and times."""
        return self.time.train is not None

    @property
    def own_by_round(self) -> dict[int, float]:
        """The accuracy of each model on the users' own examples, by round. The base model counts as round 0."""
        known = [(0, self.base_own_accuracy), *((row.round, row.own_accuracy) for row in self.rounds)]
        return {number: accuracy for number, accuracy in known if accuracy is not None}

    @property
    def held_out_by_round(self) -> dict[int, float]:
        """The accuracy or R² of each model on the held-out examples, by round."""
        return self.values_by_round(Criterion())

    def values_by_round(self, criterion: Criterion) -> dict[int, float]:
        """Return the value of a criterion for each comparable model on all held-out examples, by round."""
        users = next((row.scored_by for row in reversed(self.rounds) if row.scored_by), self.base_scored_by)
        rounds = ((row.round, criterion.value(row)) for row in self.rounds if row.scored_by == users)
        known = [(0, criterion.value(self.base) if self.base and self.base_scored_by == users else None), *rounds]
        return {number: value for number, value in known if value is not None}

    @property
    def compared(self) -> bool:
        """Whether a round's model was evaluated and can be compared with the base model."""
        return any(row.measures() for row in self.rounds)


class NoSuchRunError(FedbusError):
    """The events do not include the run's start."""

    code = "run_unknown"


def build_report(
    view: RunView,
    details: EvaluationDetails | None,
    *,
    clients: Mapping[str, int] | None = None,
    users: UserResults | None = None,
) -> RunReport:
    """Return the report of a finished or open run.

    Args:
        view: the state of the run, computed from all its events so far.
        details: the stored details of ``view.newest_evaluation``, if known. They add the results per class.
        clients: number of started clients by kind (``browser``, ``native``). By default, clients that have sent an
            update are counted.
        users: the accuracy for each user, if known.

    Raises:
        NoSuchRunError: the run has not started.
    """
    if view.started is None or view.started_at is None or view.last_at is None:
        raise NoSuchRunError("the events of this run do not begin with run.started", hint="check the run's name")
    config, finished, criterion = view.started.config, view.finished, view.criterion
    # A stop rule can complete the run after a round was requested.
    is_completed = finished is not None and finished.status == "completed"
    rounds = [each for _, each in sorted(view.rounds.items()) if not (is_completed and each.phase == "asked")]
    counts = ClientCounts.model_validate(clients) if clients is not None else _client_counts(view)
    wall_s = (view.last_at - view.started_at).total_seconds()
    newest, steps, own = view.newest_evaluation, config.steps, view.own_accuracy
    by_class, total = details if view.has.classes else None, view.cost.total
    base_users, has_graph = view.base_evaluation.users if view.base_evaluation else (), config.code_digest is None
    return RunReport(
        run=view.run,
        status=finished.status if finished else "running",
        reason=finished.reason if finished else "",
        warnings=run_doubts(view, details),
        seed=config.seed,
        users=view.users,
        images_per_user=config.images_per_user if view.has.labels else None,
        kind=config.kind,
        select=steps.select if has_graph else None,
        batch_size=steps.batch_size if has_graph else None,
        augmentations=steps.augmentations if has_graph else None,
        held_out_images=newest.images if newest else None,
        clients=counts,
        base=view.base and _with_means(view, 0, view.base),
        base_own_accuracy=own.get(0),
        rounds=tuple(round_report(view, round_view, own.get(round_view.number)) for round_view in rounds),
        final=_final(view, rounds),
        best_by=str(view.criterion) if view.real_users else config.best_by,
        best=_best(view),
        wall_seconds=wall_s,
        labels=_labels(view),
        per_class=_per_class(by_class) if by_class else (),
        confusion=Confusion(base=by_class.base.confusion, final=by_class.updated.confusion) if by_class else None,
        user_results=summary_of(users) if users else None,
        time=_time(view, rounds, counts.total, wall_s),
        cost=CostReport(
            megabytes_up=total.bytes_up / MEGABYTE,
            megabytes_down=total.bytes_down / MEGABYTE,
            seconds=total.seconds,
            is_virtual=view.cost.is_virtual,
        ),
        privacy=privacy_of(view),
        base_scored_by=base_users,
        real_users=tuple(_real_user(user, criterion, view.base) for user in view.real_users.values()),
        visitors=visitors_report(view),
    )


def visitors_report(view: RunView) -> VisitorsReport | None:
    """Return what the visitors have reported, or None for another kind of run."""
    if (visitors := view.visitors) is None:
        return None
    choice = visitors.choice
    return VisitorsReport(
        count=len(visitors.totals),
        new_examples=visitors.examples.total() if view.has.user_figures else None,
        corrections=visitors.corrections.total() if view.has.user_figures and view.has.classes else None,
        pools=visitors.pools,
        shared_round=choice.round,
        held_back=choice.newest if choice.held_back.get(choice.newest) == "worse" else None,
        head=choice.models[choice.round].head,
    )


def _real_user(user: RealUserView, criterion: Criterion, pooled: Score | None) -> RealUserReport:
    scores = user.scores
    newest = max(scores, default=0)
    best = None
    if scores:
        typical = pooled if pooled and pooled.measures() else scores[newest]
        best = user.best_alone(leading_measure(criterion, typical))
    return RealUserReport(
        **{key: getattr(user, key) for key in ("user", "examples", "held_out", "problem", "why_no_scores", "excused")},
        base=scores.get(0),
        round=newest or None,
        together=scores[newest] if newest else None,
        alone_round=best,
        alone=user.evaluations[best].alone if best else None,
    )


async def read_details(bus: EventBus, view: RunView) -> EvaluationDetails | None:
    """Return the confusion matrices of the run's newest evaluation, or None before the first one.

    The view gets the results by class of that model and of the best one.
    """
    newest, best = view.newest_evaluation, view.best
    if newest is None:
        return None
    if best is not None and 0 < best.round < newest.round:
        with contextlib.suppress(ObjectMissingError):
            await note_details(bus, view, view.evaluations[best.round])
    # A run with visitors can go back to a round whose details it has deleted.
    with contextlib.suppress(*[ObjectMissingError] * view.has.visitors):
        return await note_details(bus, view, newest)
    return None


async def note_details(bus: EventBus, view: RunView, evaluation: ModelEvaluated) -> EvaluationDetails | None:
    """Fetch the details of an evaluation, give them to the view, and return them. Own code reports none."""
    if evaluation.details is None:
        return None
    details = EvaluationDetails.model_validate_json(await bus.objects.get(evaluation.details))
    view.note_details(evaluation.round, details)
    return details


def _accepted_tasks(view: RoundView) -> list[TaskView]:
    """Return the tasks whose updates count for the round's model, sorted by user."""
    return [task for _, task in sorted(view.tasks.items()) if task.counts]


def round_report(run: RunView, view: RoundView, own_accuracy: float | None = None) -> RoundReport:
    """Return the report of one round."""
    visitors = run.visitors if run.has.user_figures else None
    accepted, cost = view.counted, run.cost.rounds.get(view.number)
    closed, published, failed = view.rules.closed, view.rules.published, view.rules.failed
    rejected = [task for _, task in sorted(view.tasks.items()) if task.state == "rejected"]
    return RoundReport(
        round=view.number,
        own_accuracy=own_accuracy,
        **(_with_means(run, view.number, view.evaluation.updated).figures() if view.evaluation else {}),
        mismatched_images=view.mismatched_images if view.has.user_predictions else None,
        trained_images=view.trained_images if view.has.user_counts else None,
        updates_accepted=accepted,
        updates_missing=closed.missing + view.counts["excused"]
        if closed
        else max(0, view.users - accepted - view.refused),
        updates_rejected=view.refused,
        left_out=tuple(f"{task.user} (client {task.client}): {task.reason}" for task in rejected[:10]),
        seconds=view.seconds,
        evaluation_seconds=view.evaluation_seconds,
        megabytes_up=cost.bytes_up / MEGABYTE if cost else None,
        megabytes_down=cost.bytes_down / MEGABYTE if cost else None,
        model_sha256=published.model.sha256 if published else None,
        failed=failed.reason if failed else None,
        code=failed.code if failed else None,
        privacy=view.privacy,
        scored_by=view.evaluation.users if view.evaluation else (),
        new_examples=visitors.examples[view.number] if visitors else None,
        corrections=visitors.corrections[view.number] if visitors and run.has.classes else None,
        went_back_to=run.visitors.went_back.get(view.number) if run.visitors else None,
    )


def _final(view: RunView, rounds: Sequence[RoundView]) -> FinalModel:
    assert view.started is not None
    models = [
        each.rules.published.model.sha256 for each in rounds if each.rules.published and view.is_kept(each.number)
    ]
    digest, newest = models[-1] if models else view.started.base_model.sha256, view.newest_evaluation
    if newest is None or newest.model != digest:
        return FinalModel(model_sha256=digest)
    if (result := view.independent_result) is not None:
        return FinalModel(**result.reported.figures(), model_sha256=digest, is_independent=True)
    return FinalModel(**_with_means(view, newest.round, newest.updated).figures(), model_sha256=digest)


def _best(view: RunView) -> BestModel | None:
    best = view.best
    if best is None or view.started is None:
        return None
    published = view.rounds[best.round].rules.published if best.round else None
    model = published.model if published else view.started.base_model
    score = best.reported if best.halves else _with_means(view, best.round, best.score)
    return BestModel(round=best.round, **score.figures(), model_sha256=model.sha256, is_independent=bool(best.halves))


def _with_means(view: RunView, number: int, score: Score) -> Score:
    """Add the means over the classes to a score on all examples, if an earlier version recorded it without them."""
    results = view.by_class.get(number)
    return score.model_copy(update=results.measures.means()) if results and score.recall is None else score


def _client_counts(view: RunView) -> ClientCounts:
    kinds = Counter(client.kind for client in view.clients.values() if client.updates)
    return ClientCounts(**{kind: kinds[kind] for kind in KINDS})


def _labels(view: RunView) -> LabelsReport | None:
    labels = view.labels
    if labels is None or view.started is None:
        return None
    return LabelsReport(
        provider=labels.provider,
        model=labels.model,
        error_rate=view.started.config.labelling.error_rate if labels.provider == "truth" else 0.0,
        images=labels.images,
        dropped=dict(sorted(labels.dropped.items())),
        prompt_tokens=labels.prompt_tokens,
        completion_tokens=labels.completion_tokens,
    )


def _per_class(details: EvaluationDetails) -> tuple[ClassReport, ...]:
    results = ClassResults.of(details.classes, details.updated)
    rare, rows = (
        set(rare_classes(results.examples)),
        zip(details.classes, details.base.per_class, details.updated.per_class, strict=True),
    )
    return tuple(
        ClassReport(
            name=name, images=results.examples[at], base=base, final=final, **results.values(at), is_rare=at in rare
        )
        for at, (name, base, final) in enumerate(rows)
    )


def _time(view: RunView, rounds: Sequence[RoundView], clients: int, wall_s: float) -> TimeReport:
    tasks = [task for round_view in rounds for task in _accepted_tasks(round_view)]
    predict_s, train_s = sum(task.predict_s for task in tasks), sum(task.train_s for task in tasks)
    started = min((round_view.started_at for round_view in rounds if round_view.started_at), default=None)
    published = max((round_view.published_at for round_view in rounds if round_view.published_at), default=None)
    available_s = wall_s * clients if view.has.user_counts else 0
    return TimeReport(
        labelling=seconds_between(view.started_at, view.labels.last_at if view.labels else None),
        rounds=seconds_between(started, published) or 0.0,
        predict=predict_s if view.has.user_counts else None,
        train=train_s if view.has.user_figures else None,
        evaluation=sum(round_view.evaluation_seconds or 0.0 for round_view in rounds),
        overhead_share=max(0.0, 1 - (predict_s + train_s) / available_s) if available_s > 0 else None,
    )
