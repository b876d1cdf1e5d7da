"""Describe a run in single lines: each of its events, what it is waiting for, and how long it still takes."""

from __future__ import annotations

from datetime import datetime
from statistics import fmean

from fedbus.agents.core.rounds.removal_words import parts_in
from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.events import (
    HARMLESS_REJECTIONS,
    EvaluationFailed,
    HelperJoined,
    ImagesLabelled,
    MasksSummed,
    ModelEvaluated,
    ModelPublished,
    RoundClosed,
    RoundExtended,
    RoundFailed,
    RoundPlanned,
    RoundStarted,
    RunFinished,
    RunStarted,
    SealsChecked,
    UpdateRejected,
    UpdateSubmitted,
    UserEvaluated,
    UserJoined,
)
from fedbus.agents.core.schemas.fits import FitProgress
from fedbus.agents.core.schemas.measures import ACCURACY, LOSS
from fedbus.agents.core.schemas.real_users import EXCUSED
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.run_config import noun_for_examples
from fedbus.agents.core.views.best import REPORT_HALF, ScoredRound, choice_note, is_clearly_worse, name_of
from fedbus.agents.core.views.metric import criterion_text, further_criterion, leading_measure
from fedbus.agents.core.views.pace import about, time_left
from fedbus.agents.core.views.privacy import privacy_of
from fedbus.agents.core.views.round import RoundView, seconds_between
from fedbus.agents.core.views.run import RunView
from fedbus.agents.core.views.visitors import VisitorsView
from fedbus.artifacts.task_type_names import DEFAULT_TASK_TYPE
from fedbus.bus.schemas.envelope import Stored
from fedbus.data.wording import first_of

SHOWN_REJECTIONS = 3
"""Rejections of a round that get their own line. A faulty client could cause many, so the round's line counts them."""

SHOWN_USERS = 8
"""Most real users that a line names."""

SHOWN_ATTACKERS = 5
"""Names of hostile users in the line about a run's attack, so that it fits a terminal."""


def log_line(stored: Stored, view: RunView) -> str | None:
    """Return the log line of an event that was just applied to ``view``, or ``None`` if a log leaves it out."""
    match stored.event.data:
        case RunStarted() as data:
            users = (
                f"rounds of {number_of(data.users, 'visitors')}" if view.visitors else number_of(data.users, "users")
            )
            rounds = data.config.rounds_in_words
            users = f"at {first_of(list(view.real_users), SHOWN_USERS)}" if view.real_users else users
            attack = f"; {text}" if (text := attack_text(data)) else ""
            by = f", started by {data.by}" if data.by else ""
            return f"run {data.run}: {users}, {rounds}, seed {data.config.seed}{by}{attack}{_privacy_clause(view)}"
        case HelperJoined() as data:
            return f"helper {data.helper} joined, with the key {data.signed.key}"
        case UserJoined() as data:
            examples = "" if data.examples is None else f" with {number_of(data.examples, 'training examples')}"
            return f"{data.user} does not take part: {data.reason}" if data.problem else f"{data.user} joined{examples}"
        case UserEvaluated() as data if data.user in view.real_users:
            return _real_user_line(data, view)
        case UpdateRejected() as data if data.attempt == EXCUSED:
            return f"round {data.round} goes on without {data.user}: {data.reason}"
        case ImagesLabelled() as data:
            # The notice comes with the first user, so that the operator can cancel a long labelling.
            notice = data.notice if len(view.labelled) == 1 else ""
            return "; ".join(filter(None, (_labelling_line(view), notice))) or None
        # Late and repeated updates are rejected in normal operation, so they get no line.
        case UpdateRejected() as data if data.code not in HARMLESS_REJECTIONS:
            return _rejection_line(data, view)
        # A healthy long round is also extended. That needs no warning.
        case RoundExtended(progress=False) as data:
            return f"round {data.round}: no quorum yet, extended until {data.deadline.astimezone():%H:%M:%S}"
        case RoundClosed(reason="deadline") as data:
            return (
                f"round {data.round} closed at its deadline: {data.accepted} updates accepted, {data.missing} missing"
            )
        case RoundFailed() as data:
            verb = "was dropped" if view.has.survives(data.code) else "failed"
            return f"round {data.round} {verb}: {data.reason}{f' [{data.code}]' if data.code else ''}"
        case RoundPlanned() as data if view.visitors and data.round in view.visitors.went_back:
            return f"round {data.round} goes back to {name_of(view.visitors.shared_round)}"
        case ModelPublished() as data if view.visitors:
            return _visitors_model_line(data, view.visitors, has_classes=view.has.classes)
        case ModelPublished(fit=FitProgress(begins_again=True)) as data:
            return f"round {data.round}: the fit begins again, because a site has left, returned or changed its rows"
        case ModelPublished() as data:
            return _own_accuracy_line(view, data.round - 1)
        case ModelEvaluated() as data:
            return _evaluation_line(data, view) + _held_back_clause(view, data.round)
        case EvaluationFailed() as data if data.reason.startswith("no scores"):
            return (
                f"round {data.round}: new model of {number_of(view.rounds[data.round].counted, 'updates')}, no scores"
            )
        case EvaluationFailed() as data:
            held_back = _held_back_clause(view, data.round)
            return f"round {data.round}: the model could not be evaluated: {data.reason}{held_back}"
        case RunFinished() as data:
            reason = f": {data.reason}" if data.reason else ""
            by = f" by {data.by}" if data.by else ""
            return f"run {data.status}{by}{reason}{_result_clause(view)}{_best_clause(view)}"
        case _:
            return None


def _visitors_model_line(data: ModelPublished, visitors: VisitorsView, *, has_classes: bool) -> str:
    removal = visitors.choice.taken_out.get(data.round)
    source = f"without {parts_in(removal)}" if removal else f"of {number_of(data.updates, 'visitors')}"
    line = f"round {data.round}: new model {source}"
    if new := visitors.examples[data.round]:
        line += f", who report {number_of(new, 'new examples')}"
        if has_classes:
            line += f" and {number_of(visitors.corrections[data.round], 'corrections')}"
    if data.head:
        line += f"; it rests on {number_of(data.head.answers, 'answers')}"
        if data.head.doubted:
            line += f", without {data.head.doubted:,} that the trusted examples contradict"
    return line


def _held_back_clause(view: RunView, number: int) -> str:
    """Return a clause if pages do not get the model of this round, or an empty string."""
    if view.visitors is None or number not in view.visitors.choice.held_back:
        return ""
    choice = view.visitors.choice
    why = "clearly worse, so " if choice.held_back[number] == "worse" else ""
    return f"; {why}pages keep {name_of(choice.round)}"


def _privacy_clause(view: RunView) -> str:
    """Return a clause with the figures of a protected run and what they promise, or an empty string."""
    return f"; {privacy.line}. {' '.join(privacy.notes)}" if (privacy := privacy_of(view)) else ""


def result_text(view: RunView) -> str:
    """Return the result of a run with a stop rule, or an empty string."""
    result = view.independent_result
    return f"{criterion_text(result.criterion, result.reported, is_named=True)} on {REPORT_HALF}" if result else ""


def best_text(view: RunView, best: ScoredRound) -> str:
    """Return the value of the run's criterion for its best round, and on what it was measured."""
    if view.independent_result:
        return f"{criterion_text(best.criterion, best.reported)} on that half"
    note = choice_note(best.round, view.merits)
    return f"{criterion_text(best.criterion, best.score)} on held-out {noun_of(view)}{note}"


def further_of(view: RunView, score: Score) -> Criterion | None:
    """Return the criterion to show beside the accuracy and the loss of a model of this run, if any."""
    further = further_criterion(view.criterion, task_type_of(view), score.accuracy, score.recall)
    is_main_measure = further is not None and further.name == score.metric.name
    return None if is_main_measure else further


def _result_clause(view: RunView) -> str:
    return f"; result: {text}" if (text := result_text(view)) else ""


def _best_clause(view: RunView) -> str:
    """Return a clause that names the best model if that is not the newest, else an empty string."""
    better = view.best_before_newest
    if better is None:
        return ""
    quality = best_text(view, better)
    if better.round or choice_note(better.round, view.merits):
        return f"; the best model is {f'that of {better.name}' if better.round else better.name}: {quality}"
    newest = view.newest_evaluation
    is_worse = newest is not None and is_clearly_worse(newest.updated, better)
    advice = ": try a lower learning rate" if is_worse else ""
    return f"; no round was better than the base model: {quality}{advice}"


def detailed_line(stored: Stored, view: RunView) -> str | None:
    """Return the line of an event in a live display, or ``None`` if the display leaves the event out."""
    match stored.event.data:
        case RoundStarted() as data:
            return f"round {data.round} started"
        case RoundPlanned() as data if not view.visitors:
            earlier = "" if data.users else f"; {data.carried} of earlier rounds can count"
            return f"round {data.round} planned: {number_of(data.users, 'tasks')}{earlier}"
        case UpdateSubmitted() as data if not view.has.labels:
            return f"round {data.round}: update of {data.client if view.visitors else data.user}"
        case UpdateSubmitted() as data:
            trained = f"{data.metrics.trained_images} {noun_of(view)} trained" if view.has.user_figures else "masked"
            return f"round {data.round}: {marked_user(view, data.user)} by {data.client}, {trained}"
        case RoundClosed() as data if data.reason != "deadline":
            return f"round {data.round} closed: {number_of(data.accepted, 'updates')} accepted, {data.missing} missing"
        case SealsChecked() as data:
            bad = f", and leaves out {first_of(data.bad, SHOWN_REJECTIONS)}" if data.bad else ""
            answer = f"refuses: {data.refusal}" if data.refusal else f"checked the seals{bad}"
            return f"round {data.round}: helper {data.helper} {answer}"
        case MasksSummed() as data:
            return f"round {data.round}: helper {data.helper} sent its sum of masks"
        case ModelPublished() as data if data.head and view.visitors:
            return log_line(stored, view)
        case ModelPublished() as data if not (data.fit and data.fit.begins_again):
            own = f"; {text}" if (text := _own_accuracy_line(view, data.round - 1)) else ""
            return f"round {data.round}: new model of {number_of(data.updates, 'updates')}{own}"
        case _:
            return log_line(stored, view)


def attack_text(started: RunStarted) -> str:
    """Return a clause with the run's attack and the first hostile users, or an empty string."""
    if started.config.attack is None:
        return ""
    names = first_of(started.attackers, SHOWN_ATTACKERS)
    return f"{started.config.attack.kind} by {number_of(len(started.attackers), 'hostile users')}: {names}"


def marked_user(view: RunView, user: str) -> str:
    """Return the name of a user, with a mark if the user is hostile."""
    return f"{user} (hostile)" if view.started is not None and user in view.started.attackers else user


def _labelling_line(view: RunView) -> str | None:
    labels = view.labels
    if labels is None or len(view.labelled) != view.users:
        return None
    labelled, users = number_of(labels.labelled_images, noun_of(view)), number_of(view.users, "users")
    reasons = ", ".join(f"{count} {reason.replace('_', ' ')}" for reason, count in labels.dropped.most_common())
    if view.started is not None and view.started.config.labelling.provider == "model":
        reasons = reasons.replace("unknown", "that the labeller was unsure of; see FEDBUS_LABELLER_MIN_PROBABILITY")
    return f"labelled {labelled} of {users}, {labels.dropped.total()} dropped" + (f" ({reasons})" if reasons else "")


def task_type_of(view: RunView) -> str:
    """Return the run's task type."""
    return view.started.config.kind if view.started else DEFAULT_TASK_TYPE


def noun_of(view: RunView) -> str:
    """Return the noun for the run's examples: images or examples."""
    return noun_for_examples(task_type_of(view))


def _rejection_line(data: UpdateRejected, view: RunView) -> str | None:
    so_far = view.rounds[data.round].rejections
    if so_far <= SHOWN_REJECTIONS:
        return f"round {data.round}: update of {data.user} rejected ({data.code}): {data.reason}; client {data.client}"
    if so_far == SHOWN_REJECTIONS + 1:
        metric = view.has.metric
        return f"round {data.round}: more updates were rejected; the line with its {metric.name} will count them"
    return None


def _own_accuracy_line(view: RunView, round_number: int) -> str | None:
    """Return a line with the accuracy of a round's model on the users' own examples, or ``None`` if it is unknown."""
    own = view.own_accuracy
    if (accuracy := own.get(round_number)) is None:
        return None
    gain = f" ({ACCURACY.change(accuracy - own[0])})" if round_number and 0 in own else ""
    model = f"round {round_number}" if round_number else "base model"
    return f"{model}: {ACCURACY.named(accuracy)} on own {noun_of(view)}{gain}"


def _real_user_line(data: UserEvaluated, view: RunView) -> str | None:
    """Return a real user's score beside its best one alone. The reason for having none is not repeated."""
    user, start = view.real_users[data.user], f"{f'round {data.round}' if data.round else 'base model'} at {data.user}"
    if data.score is None:
        before = user.evaluations.get(data.round - 1)
        return None if before and before.problem == data.problem else f"{start}: no scores: {user.why_no_scores}"
    measure, alone = leading_measure(view.criterion, data.score), ""
    if best := user.best_alone(measure):
        alone = f", alone{' at best' * measure.is_criterion} {measure.text(measure.of(user.alone[best]))}"
    return f"{start}: {measure.named(measure.of(data.score))}{alone}"


def _evaluation_line(data: ModelEvaluated, view: RunView) -> str:
    metric = data.updated.metric
    before, after = metric.of(data.base), metric.of(data.updated)
    things = noun_of(view) + (f" of {number_of(len(data.users), 'sites')}" if data.users else "")
    further = f", {criterion_text(criterion, data.updated)}" if (criterion := further_of(view, data.updated)) else ""
    if data.round == 0:
        return f"base model: {metric.named(before)} on {data.images} held-out {things}{further}"
    round_, gain = view.rounds[data.round], ""
    if before is not None and after is not None and (not data.users or data.users == view.scored[0].users):
        gain = f" ({metric.change(after - before)})"
    rejected = f", {round_.rejections} rejected" if round_.rejections else ""
    # Leave out the labelling, for which the plan of the first round waits.
    seconds = seconds_between(round_.planned_at, round_.published_at) if data.round == 1 else round_.seconds
    took = f", {seconds:.1f} s" if seconds is not None else ""
    others = {**data.updated.side_measures(), LOSS: LOSS.of(data.updated)}
    shown = {metric.name, *([criterion.name] if criterion else [])}
    known = {measure: value for measure, value in others.items() if value is not None}
    sides = "".join(f"{measure.named(value)}, " for measure, value in known.items() if measure.name not in shown)
    spent = "" if round_.privacy is None or round_.privacy.epsilon is None else f", ε {round_.privacy.epsilon:g}"
    negative = round_.rules.published.negative_variances if round_.rules.published else 0
    kept = (
        f"; {number_of(negative, 'variances')} of batch norms became negative, and did not change" if negative else ""
    )
    is_removal = view.visitors is not None and data.round in view.visitors.choice.taken_out
    updates = "no new updates" if is_removal else f"{round_.counted} of {round_.users} updates"
    return (
        f"round {data.round}: {metric.named(after)} on held-out {things}{gain}{further}, {sides}"
        f"{updates}{rejected}{spent}{took}{kept}"
    )


def newest_round(view: RunView) -> RoundView | None:
    """Return the round with the highest number, or ``None`` before the first."""
    return view.rounds[max(view.rounds)] if view.rounds else None


def progress_line(view: RunView, now: datetime) -> str:
    """Return a line such as "round 2: 38 of 100 updates, 8.7 s a user, about 9 min to go; run: about 30 min"."""
    round_, left = newest_round(view), time_left(view, now)
    if round_ is None or left.round is None or view.real_users:
        return waiting_line(view)
    run = "" if left.run is None or left.run == left.round else f"; run: {about(left.run)}"
    have = f"round {round_.number}: {round_.counted} of {round_.quorum} updates"
    each = fmean(task.predict_s + task.train_s for task in round_.tasks.values() if task.counts)
    pace = f"{each:.1f} s a user, " if view.has.user_figures else ""
    return f"{have}, {pace}{about(left.round)} to go{run}"


def waiting_line(view: RunView) -> str:
    """Return a line about the event that the run is waiting for."""
    round_ = newest_round(view)
    if view.started is None:
        return "waiting for its first event"
    if (round_ is None or round_.phase == "asked") and view.unlabelled_users > 0:
        return f"labelling: {len(view.labelled)} of {number_of(view.users, 'users')}"
    if lines := awaited_helpers(view):
        return "; ".join(lines.values())
    if round_ is None:
        return f"waiting for its first round; start it with: fedbus round start {view.run}"
    if lines := awaited_users(view):
        return first_of(list(lines.values()), SHOWN_USERS, "; ")
    match round_.phase:
        case "asked":
            return f"waiting for the plan of round {round_.number}"
        case "open" if view.visitors and round_.counted < round_.users:
            return f"round {round_.number}: waiting for visitors: {round_.counted} of {round_.users}"
        case "open" if not (round_.counted or view.real_users):
            return _first_tasks_line(view, round_)
        case "open" if (missing := round_.quorum - round_.counted) > 0:
            return f"waiting for {number_of(missing, 'more updates')} of round {round_.number}"
        case "open":
            return f"round {round_.number} has reached its quorum and is closing"
        case "closed":
            return f"waiting for the model of round {round_.number}"
        case "failed" if not (round_.rules.failed and view.has.survives(round_.rules.failed.code)):
            return f"round {round_.number} failed; waiting for the run to end"
        case _ if round_.number < view.rounds_planned and not (
            round_.phase == "published" and view.started.config.has_stop_rule
        ):
            return f"waiting for round {round_.number + 1}"
        case "published" if view.has.evaluations:
            return f"waiting for the evaluation of round {round_.number}"
        case _:
            return "waiting for its end"


def awaited_users(view: RunView) -> dict[str, str]:
    """Return a line for each real user that an open run waits for, by its name."""
    return {
        name: f"waiting for {name}: {view.real_users[name].problem or what}"
        for name, what in view.awaited_users.items()
    }


def awaited_helpers(view: RunView) -> dict[str, str]:
    """Return a line for each helper that an open run waits for, by its name."""
    if view.finished is not None:
        return {}
    for round_ in view.rounds.values():
        if names := round_.awaited_helpers:
            return {name: f"round {round_.number} waits for the answer of the helper {name}" for name in names}
    return {name: f"waiting for the helper {name} to join" for name in view.absent_helpers}


def _first_tasks_line(view: RunView, round_: RoundView) -> str:
    """Return a line about a round without updates: how many examples its clients have predicted and trained on."""
    progress = [client.progress for client in view.clients.values() if client.progress is not None]
    if not progress:
        return f"round {round_.number}: waiting for a device"
    examples = sum(round_.tasks[each.user].assigned_images for each in progress if each.user in round_.tasks)
    seen = f"{sum(each.images_seen for each in progress)} of {examples} {noun_of(view)} predicted"
    trained = sum(each.trained_images for each in progress)
    clients = f"{number_of(len(progress), 'clients')} {'works' if len(progress) == 1 else 'work'}"
    counts = f"; {seen}{f', {trained} trained' if trained else ''}" if view.has.user_figures else ""
    return f"round {round_.number}: {clients} on the first tasks{counts}"
