"""Convert a ``RunView``, the state of a run computed from its events, to JSON.

Tests compare the result with the state that the dashboard computes from the same events.

Times are UTC in ISO 8601, accuracies 0 to 1, losses mean cross-entropy in nats, and durations seconds. If the task type
is regression, accuracies are R², and losses squared errors in standard deviations. Unknown values are null, 0 or empty.
The tasks of a round are in the order of their assignment. There may be 100,000 of them. The last cost is the total.
"""

from __future__ import annotations

from datetime import UTC, datetime
from itertools import islice
from typing import Any, get_args

from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.views.best import best_json
from fedbus.agents.core.views.result import RunResult
from fedbus.reports.build import visitors_report
from fedbus.runs.views.agreement import agreement_of
from fedbus.runs.views.privacy import privacy_of
from fedbus.runs.views.round import RoundView, TaskState, TaskView
from fedbus.runs.views.run import ClientView, LabelsView, RunView

Json = dict[str, Any]


def run_json(view: RunView, *, tasks: bool = True) -> Json:
    """Return the whole view. Without ``tasks``, its size does not grow with the number of users."""
    started, finished = view.started, view.finished
    return {
        "run": view.run,
        "sequence": view.sequence,
        "status": view.status,
        "reason": finished.reason if finished else "",
        "seed": started.config.seed if started else None,
        "kind": started.config.kind if started else None,
        "has": {**vars(view.has), "helpers": list(view.has.helpers)},
        "users": view.users,
        "rounds_planned": view.rounds_planned,
        "base_model": started.base_model.sha256 if started else None,
        "started_at": _time(view.started_at),
        "last_at": _time(view.last_at),
        "finished_at": _time(view.last_at) if finished else None,
        "base": _score(view.base),
        "best_by": str(view.criterion),
        "has_stop_rule": started is not None and started.config.has_stop_rule,
        **best_json(view.best),
        "result": _result(view),
        "independent_result": _score(result.reported) if (result := view.independent_result) else None,
        "cost": [cost._asdict() for cost in (*view.cost.rounds.values(), view.cost.total)],
        "own_accuracy": [{"round": number, "accuracy": value} for number, value in view.own_accuracy.items()],
        "labels": _labels(view.labels),
        "label_counts": _label_counts(view.labels),
        "waiting": view.unlabelled_users,
        "labelled": [{"user": user, "at": _time(at)} for user, at in view.labelled.items()] if tasks else [],
        "clients": [_client(client) for client in view.clients.values()],
        "latest": [{"round": number, "user": user} for number, user in view.latest],
        "rounds": [round_json(round_, tasks=tasks) for _, round_ in sorted(view.rounds.items())],
        **_privacy(view),
        **_agreement(view),
        **({"visitors": report.model_dump()} if (report := visitors_report(view)) else {}),
    }


def _result(view: RunView) -> Json | None:
    result = view.result
    if result is None:
        return None
    return {"round": result.round, "score": _score(result.score), "base": _score(result.base), "gain": _gain(result)}


def _gain(result: RunResult) -> str | None:
    """Return the change from the base model as the report words it, without its unit."""
    if not result.comparison or result.score.value is None:
        return None
    return result.comparison.partition(" from ")[0].removesuffix(" points")


def _agreement(view: RunView) -> Json:
    agreement = agreement_of(view)
    return {"agreement": agreement.model_dump()} if agreement else {}


def _privacy(view: RunView) -> Json:
    """Return the privacy of a protected run. The dashboard knows its figures once a helper has joined."""
    privacy = privacy_of(view) if view.helper_keys else None
    return {"privacy": privacy.model_dump(mode="json", exclude={"clip_norm", "is_simulated"})} if privacy else {}


def _answers(view: RoundView) -> Json:
    return {
        "checked_at": {helper: _time(at) for helper, at in view.checked_at.items()},
        "summed_at": {helper: _time(at) for helper, at in view.summed_at.items()},
        "awaited_helpers": list(view.awaited_helpers),
        "epsilon": view.privacy.epsilon if view.privacy else None,
    }


def round_json(view: RoundView, *, tasks: bool = True) -> Json:
    """Return one round, with all of its tasks or none."""
    plan, closed, published = view.rules.planned, view.rules.closed, view.rules.published
    return {
        "round": view.number,
        "phase": view.phase,
        "started_at": _time(view.started_at),
        "planned_at": _time(view.planned_at),
        "extended_at": [_time(at) for at in view.extended_at],
        "ended_at": _time(view.ended_at),
        "published_at": _time(view.published_at),
        "evaluated_at": _time(view.evaluated_at),
        "deadline": _time(view.rules.timer.deadline),
        "users": view.users,
        "quorum": view.quorum,
        "base_model": plan.base_model.sha256 if plan else None,
        "learning_rate": plan.learning_rate if plan else None,
        "counts": {state: view.counts[state] for state in get_args(TaskState) if state != "excused"}
        | {"rejected": view.counts["rejected"] + view.counts["excused"]},
        "submitted": view.submitted,
        "refused": view.refused,
        "rejections": view.rejections,
        "counted_at": _time(view.counted_at),
        "mismatched_examples": view.mismatched_examples,
        "trained_examples": view.trained_examples,
        "compared_examples": view.compared_examples,
        "agreeing_examples": view.agreeing_examples,
        "ended": view.ended,
        "missing": closed.missing if closed else None,
        "model": published.model.sha256 if published else None,
        "strategy": published.strategy if published else None,
        "score": _score(view.evaluation.updated if view.evaluation and not view.has.side_by_side else None),
        "tasks": tasks_json(view) if tasks else [],
        **(_answers(view) if view.has.helpers else {}),
    }


def tasks_json(view: RoundView, *, start: int = 0, count: int | None = None) -> list[Json]:
    """Return ``count`` tasks of the round from index ``start``, or all from there."""
    stop = None if count is None else start + count
    return [_task(task) for task in islice(view.tasks.values(), start, stop)]


def _task(task: TaskView) -> Json:
    return {
        "user": task.user,
        "state": task.state,
        "client": task.client,
        "assigned_at": _time(task.assigned_at),
        "submitted_at": _time(task.submitted_at),
        "refused_at": _time(task.refused_at),
        "code": task.code,
        "reason": task.reason,
        "examples": task.examples,
        "mismatched_examples": task.mismatched_examples,
        "trained_examples": task.trained_examples,
        "predict_s": task.predict_s,
        "train_s": task.train_s,
        "norm": task.norm,
        "staleness": task.staleness,
        # The dashboard has a code for this state.
        **({"state": "rejected", "code": "excused"} if task.state == "excused" else {}),
    }


def _client(client: ClientView) -> Json:
    return {
        "client": client.client,
        "engine": client.engine,
        "kind": client.kind,
        "updates": client.updates,
        "trained_examples": client.trained_examples,
        "predict_s": client.predict_s,
        "train_s": client.train_s,
        "last_at": _time(client.last_at),
        "progress": client.progress.model_dump(mode="json", exclude={"run", "client"}) if client.progress else None,
    }


def _labels(labels: LabelsView | None) -> Json | None:
    if labels is None:
        return None
    return {
        "provider": labels.provider,
        "model": labels.model,
        "last_at": _time(labels.last_at),
        "examples": labels.examples,
        "labelled_examples": labels.labelled_examples,
        "dropped": dict(labels.dropped),
        "prompt_tokens": labels.prompt_tokens,
        "completion_tokens": labels.completion_tokens,
    }


def _label_counts(labels: LabelsView | None) -> Json | None:
    if labels is None:
        return None
    by_class = {str(label): count for label, count in labels.by_class.items()}
    return {"by_class": by_class, "by_person": labels.by_person, "labeller_weight": labels.labeller_weight}


def _score(score: Score | None) -> Json | None:
    return score.model_dump(exclude_none=True) if score else None


def _time(at: datetime | None) -> str | None:
    return at.astimezone(UTC).isoformat().replace("+00:00", "Z") if at else None
