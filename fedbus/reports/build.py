"""Build the report on a run from its view.

Figures that the server cannot know in this kind of run (``view.has``) become null.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Literal

from fedbus.agents.core.learning.evaluation import EvaluationDetails
from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.engine_kinds import KINDS
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.views.metric import leading_measure
from fedbus.bus.errors import FedbusError
from fedbus.reports.content import (
    BestModel,
    ClassReport,
    ClientCounts,
    Confusion,
    CostReport,
    FinalModel,
    LabelsReport,
    RealUserReport,
    RoundReport,
    RunReport,
    TimeReport,
    VisitorsReport,
)
from fedbus.runs.views.agreement import agreement_of
from fedbus.runs.views.classes import ClassResults, rare_classes
from fedbus.runs.views.comparison import baseline_of, comparison_of
from fedbus.runs.views.cost import MEGABYTE
from fedbus.runs.views.doubts import run_doubts
from fedbus.runs.views.privacy import privacy_of
from fedbus.runs.views.real_user import RealUserView
from fedbus.runs.views.round import RoundView, TaskView, seconds_between
from fedbus.runs.views.run import RunView
from fedbus.runs.views.side_by_side import side_by_side_of
from fedbus.runs.views.user_statistics import UserResults, summary_of

MOST_LEFT_OUT = 10
"""Most rejected updates that the report of a round names."""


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
        details: the confusion matrices to which ``view.newest_evaluation`` refers. They add the results per class.
        clients: number of started clients by kind (``browser``, ``native``). By default, clients that have sent an
            update are counted.
        users: the accuracy for each user, if known.

    Raises:
        NoSuchRunError: the run has not started.
    """
    if view.started is None or view.started_at is None or view.last_at is None:
        raise NoSuchRunError("the events of this run do not begin with run.started", hint="check the run's name")
    config = view.started.config
    finished = view.finished
    rounds = [round_view for _, round_view in sorted(view.rounds.items())]
    if finished is not None and finished.status == "completed":
        # Early stopping can complete the run after another round was requested. That round never took place.
        rounds = [round_view for round_view in rounds if round_view.phase != "asked"]
    counts = ClientCounts.model_validate(clients) if clients is not None else _client_counts(view)
    wall_s = (view.last_at - view.started_at).total_seconds()
    newest = view.newest_evaluation
    own_accuracy = view.own_accuracy
    by_class = details if view.has.classes else None
    steps = None if config.learning.has_own_training else config.steps
    open_status: Literal["waiting", "running"] = "waiting" if view.is_between_rounds else "running"
    return RunReport(
        run=view.run,
        status=finished.status if finished else open_status,
        reason=finished.reason if finished else "",
        warnings=run_doubts(view, details),
        agreement=agreement_of(view),
        true_classes=view.has.true_classes,
        labeller_score=view.started.labeller_score,
        untrained_base=view.has.untrained_base,
        baseline=baseline_of(view),
        comparison=comparison_of(view),
        seed=config.seed,
        users=view.users,
        # The server has the labelled examples only of simulated users.
        images_per_user=config.images_per_user if view.has.labels else None,
        kind=config.kind,
        select=steps.select if steps else None,
        batch_size=steps.batch_size if steps else None,
        augmentations=steps.augmentations if steps else None,
        held_out_images=newest.images if newest else None,
        clients=counts,
        base=view.base,
        base_own_accuracy=own_accuracy.get(0),
        rounds=tuple(round_report(view, round_view, own_accuracy.get(round_view.number)) for round_view in rounds),
        result=view.result,
        evaluator=(newest.evaluator or "") if newest else "",
        final=_final(view, rounds),
        # At sites, the criterion in effect can depend on the metrics that their code returns.
        best_by=str(view.criterion) if view.real_users else config.best_by,
        best=_best(view),
        wall_seconds=wall_s,
        labels=_labels(view, by_class.classes if by_class else ()),
        per_class=class_reports(by_class) if by_class else (),
        confusion=Confusion(base=by_class.base.confusion, final=by_class.updated.confusion) if by_class else None,
        user_results=summary_of(users) if users else None,
        time=_time(view, rounds, counts.total, wall_s),
        cost=_cost(view),
        privacy=privacy_of(view),
        base_scored_by=view.base_evaluation.users if view.base_evaluation else (),
        real_users=_real_users(view),
        side_by_side=side_by_side_of(view),
        visitors=visitors_report(view),
        fit=view.fit_result,
        study=view.study_result,
        is_rehearsal=view.has.study and view.started.simulated is not None,
    )


def _cost(view: RunView) -> CostReport:
    total = view.cost.total
    return CostReport(
        megabytes_up=total.bytes_up / MEGABYTE,
        megabytes_down=total.bytes_down / MEGABYTE,
        seconds=total.seconds,
        is_virtual=view.cost.is_virtual,
    )


def visitors_report(view: RunView) -> VisitorsReport | None:
    """Return what the visitors have reported, or None for another kind of run."""
    if (visitors := view.visitors) is None:
        return None
    choice = visitors.choice
    # ``held_back`` says by round why a model was not shared. "worse" means that it scored clearly worse than the best
    # shared one.
    is_newest_worse = choice.held_back.get(choice.newest) == "worse"
    return VisitorsReport(
        count=len(visitors.totals),
        new_examples=visitors.examples.total() if view.has.user_figures else None,
        corrections=visitors.corrections.total() if view.has.user_figures and view.has.classes else None,
        pools=visitors.pools,
        shared_round=choice.round,
        held_back=choice.newest if is_newest_worse else None,
        head=choice.models[choice.round].head,
    )


def _real_users(view: RunView) -> tuple[RealUserReport, ...]:
    result = view.result_round
    return tuple(_real_user(user, view.criterion, view.base, result) for user in view.real_users.values())


def _real_user(user: RealUserView, criterion: Criterion, pooled: Score | None, result: int) -> RealUserReport:
    """Return the report of one site with the round ``result``. ``pooled`` is the base model's score over all sites."""
    scores = user.scores
    # A site that has missed that round is shown with an earlier one, or else with its newest.
    until_result = [number for number in scores if number <= result]
    shown_round = max(until_result, default=0) or max(scores, default=0)
    best = None
    if scores:
        # Find the best round of the model trained alone, by a measure that the run's scores contain.
        typical = pooled if pooled and pooled.measures() else scores[shown_round]
        best = user.best_alone(leading_measure(criterion, typical))
    return RealUserReport(
        user=user.user,
        examples=user.examples,
        held_out=user.held_out,
        problem=user.problem,
        why_no_scores=user.why_no_scores,
        excused=user.excused,
        base=scores.get(0),
        round=shown_round or None,
        together=scores[shown_round] if shown_round else None,
        alone_round=best,
        alone=user.evaluations[best].alone if best else None,
    )


def _accepted_tasks(view: RoundView) -> list[TaskView]:
    """Return the tasks whose updates count for the round's model, sorted by user."""
    return [task for _, task in sorted(view.tasks.items()) if task.counts]


def round_report(run: RunView, view: RoundView, own_accuracy: float | None = None) -> RoundReport:
    """Return the report of one round."""
    visitors = run.visitors if run.has.user_figures else None
    accepted = view.counted
    cost = run.cost.rounds.get(view.number)
    published = view.rules.published
    head = view.head if run.has.side_by_side else None
    failed = view.rules.failed
    figures = view.evaluation.updated.figures() if view.evaluation else {}
    rejected = [task for _, task in sorted(view.tasks.items()) if task.state == "rejected"]
    if view.rules.closed:
        # The closing event does not count an excused site as missing.
        missing = view.rules.closed.missing + view.counts["excused"]
    else:
        # No closing event has counted the missing users, so they are all who have no accepted or rejected update.
        missing = max(0, view.users - accepted - view.refused)
    return RoundReport(
        round=view.number,
        own_accuracy=own_accuracy,
        **figures,
        mismatched_images=view.mismatched_examples if view.has.user_predictions else None,
        trained_images=view.trained_examples if view.has.user_counts else None,
        updates_accepted=accepted,
        updates_missing=missing,
        updates_rejected=view.refused,
        left_out=tuple(f"{task.user} (client {task.client}): {task.reason}" for task in rejected[:MOST_LEFT_OUT]),
        seconds=view.seconds,
        evaluation_seconds=view.evaluation_seconds,
        megabytes_up=cost.bytes_up / MEGABYTE if cost else None,
        megabytes_down=cost.bytes_down / MEGABYTE if cost else None,
        model_sha256=published.model.sha256 if published else None,
        failed=failed.reason if failed else None,
        code=failed.code if failed else None,
        privacy=view.privacy,
        scored_by=view.evaluation.users if view.evaluation else (),
        side_by_side=view.evaluation.side_by_side if view.evaluation else (),
        sites_in_model=len(head.sites) if head else None,
        photos_in_model=head.answers if head else None,
        new_examples=visitors.examples[view.number] if visitors else None,
        corrections=visitors.corrections[view.number] if visitors and run.has.classes else None,
        went_back_to=run.visitors.went_back.get(view.number) if run.visitors else None,
    )


def _final(view: RunView, rounds: Sequence[RoundView]) -> FinalModel:
    """Return the newest model, or with visitors the shared one, with its scores if it was evaluated."""
    assert view.started is not None
    digest = view.started.base_model.sha256
    for round_view in rounds:
        if round_view.rules.published and view.is_kept(round_view.number):
            digest = round_view.rules.published.model.sha256
    newest = view.newest_evaluation
    if newest is None or newest.model != digest:
        return FinalModel(model_sha256=digest)
    # With a stop rule, only the report half gives an unbiased score.
    if (result := view.independent_result) is not None:
        return FinalModel(**result.reported.figures(), model_sha256=digest, is_independent=True)
    return FinalModel(**newest.updated.figures(), model_sha256=digest)


def _best(view: RunView) -> BestModel | None:
    """Return the best model, with its score on the report half if the held-out examples were divided."""
    best = view.best
    if best is None or view.started is None:
        return None
    published = view.rounds[best.round].rules.published if best.round else None
    model = published.model if published else view.started.base_model
    figures = best.reported.figures()
    return BestModel(round=best.round, **figures, model_sha256=model.sha256, is_independent=bool(best.halves))


def _client_counts(view: RunView) -> ClientCounts:
    kinds = Counter(client.kind for client in view.clients.values() if client.updates)
    return ClientCounts(**{kind: kinds[kind] for kind in KINDS})


def _labels(view: RunView, classes: Sequence[str]) -> LabelsReport | None:
    labels = view.labels
    if labels is None or view.started is None:
        return None
    by_name = Counter[str]()
    for index, name in enumerate(classes if view.has.labeller else ()):
        # Most classes of a pretrained head have no label, but a new head needs labels for all.
        if labels.by_class[index] or view.has.untrained_base:
            by_name[name] += labels.by_class[index]
    return LabelsReport(
        provider=labels.provider,
        model=labels.model,
        error_rate=view.started.config.labelling.error_rate if labels.provider == "truth" else 0.0,
        images=labels.examples,
        dropped=dict(sorted(labels.dropped.items())),
        by_class=by_name,
        by_person=labels.by_person,
        labeller_weight=labels.labeller_weight,
        prompt_tokens=labels.prompt_tokens,
        completion_tokens=labels.completion_tokens,
    )


def class_reports(details: EvaluationDetails) -> tuple[ClassReport, ...]:
    """Return the results by class of an evaluated model, beside those of the base model."""
    results = ClassResults.of(details.classes, details.updated)
    rare = set(rare_classes(results.examples))
    rows = zip(details.classes, details.base.per_class, details.updated.per_class, strict=True)
    return tuple(
        ClassReport(
            name=name,
            images=results.examples[index],
            base=base,
            final=final,
            **results.values(index),
            is_rare=index in rare,
        )
        for index, (name, base, final) in enumerate(rows)
    )


def _time(view: RunView, rounds: Sequence[RoundView], clients: int, wall_s: float) -> TimeReport:
    """Return the seconds of each phase. Overhead is the clients' time in which they neither predict nor train."""
    tasks = [task for round_view in rounds for task in _accepted_tasks(round_view)]
    predict_s = sum(task.predict_s for task in tasks)
    train_s = sum(task.train_s for task in tasks)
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
