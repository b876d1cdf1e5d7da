"""Describe an event of a run in one line, given the run's view after that event."""

from __future__ import annotations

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
from fedbus.agents.core.schemas.real_users import EXCUSED, NO_NEW_SUMS
from fedbus.agents.core.views.best import name_of
from fedbus.agents.core.views.chance import change_text
from fedbus.agents.core.views.metric import criterion_text, leading_measure
from fedbus.agents.core.views.side_by_side import contents_text, figures_text, pooled_text
from fedbus.bus.schemas.envelope import Stored
from fedbus.cli.watching.run_phrases import (
    ONLY_GUESSES,
    SHOWN_USERS,
    attack_text,
    further_of,
    marked_user,
    noun_of,
    result_text,
)
from fedbus.data.wording import first_of, number_of
from fedbus.runs.views.privacy import privacy_of
from fedbus.runs.views.round import RoundView, seconds_between
from fedbus.runs.views.run import RunView
from fedbus.runs.views.visitors import VisitorsView
from fedbus.visitors.removals import parts_in

SHOWN_REJECTIONS = 3
"""Rejections of a round that get their own line. A faulty client could cause many, so the round's line counts them."""


def log_line(stored: Stored, view: RunView) -> str | None:
    """Return the log line of an event that was just applied to ``view``, or ``None`` if a log leaves it out."""
    match stored.event.data:
        case RunStarted() as data:
            return _start_line(data, view)
        case HelperJoined() as data:
            return f"helper {data.helper} joined, with the key {data.signed.key}"
        case UserJoined(problem="undecided") as data if view.has.rounds_on_request:
            return f"{data.user} waits for its owner's approval, on its page or with: fedbus site approve {data.run}"
        case UserJoined(problem="undecided") as data:
            return f"{data.user} waits for its operator's approval: fedbus site approve {data.run}"
        case UserJoined(problem="inexact") as data if view.has.study:
            return f"{data.user} waits for its operator's decision on the analysis plan"
        case UserJoined() as data:
            examples = (
                "" if data.examples is None else f" with {number_of(data.examples, 'training examples', commas=False)}"
            )
            return f"{data.user} does not take part: {data.reason}" if data.problem else f"{data.user} joined{examples}"
        # Round 0 is the teacher itself, and the scores of round 1 repeat it.
        case ModelEvaluated(round=0) | EvaluationFailed(round=0) | UserEvaluated(round=0) if view.has.side_by_side:
            return None
        # Most owners are away most of the time.
        case UserEvaluated(problem="away" | "undecided") if view.has.rounds_on_request:
            return None
        case RoundFailed() as data if data.reason == NO_NEW_SUMS:
            return f"round {data.round}: {data.reason}"
        case UserEvaluated() as data if data.user in view.real_users:
            return _real_user_line(data, view)
        # This special rejection concerns no update. It gives up the task of an absent site.
        case UpdateRejected() as data if data.attempt == EXCUSED:
            return f"round {data.round} goes on without {data.user}: {data.reason}"
        case ImagesLabelled() as data:
            # Each user has one such event. Show the labeller's notice with the first, while cancelling still saves
            # time. The totals follow with the last.
            notice = data.notice if len(view.labelled) == 1 else ""
            return "; ".join(filter(None, (_labelling_line(view), notice))) or None
        # Late and repeated updates are rejected in normal operation, so they get no line.
        case UpdateRejected() as data if data.code not in HARMLESS_REJECTIONS:
            return _rejection_line(data, view)
        # A round that still makes ``progress`` at its deadline is also extended, but needs no warning.
        case RoundExtended(progress=False) as data:
            return f"round {data.round}: no quorum yet, extended until {data.deadline.astimezone():%H:%M:%S}"
        # A round that closes before its deadline is routine, and only ``detailed_line`` reports it.
        case RoundClosed(reason="deadline") as data:
            return (
                f"round {data.round} closed at its deadline: {data.accepted} updates accepted, {data.missing} missing"
            )
        case RoundFailed() as data:
            # A run with visitors goes on after some kinds of failure.
            verb = "was dropped" if view.has.survives(data.code) else "failed"
            code = f" [{data.code}]" if data.code else ""
            return f"round {data.round} {verb}: {data.reason}{code}"
        # The operator has returned to an earlier model. The website's pages now use that of ``shared_round``.
        case RoundPlanned() as data if view.visitors and data.round in view.visitors.went_back:
            return f"round {data.round} goes back to {name_of(view.visitors.shared_round)}"
        case ModelPublished() as data if view.visitors:
            return _visitors_model_line(data, view.visitors, has_classes=view.has.classes)
        case ModelPublished() as data if view.has.study:
            return f"round {data.round}: added the sums of {number_of(data.updates, 'sites')}"
        case ModelPublished(fit=FitProgress(begins_again=True)) as data:
            return f"round {data.round}: the fit begins again, because a site has left, returned or changed its rows"
        case ModelPublished() as data:
            # Clients measure a model before they train it, so a round reveals the accuracy of the previous model.
            return _own_accuracy_line(view, data.round - 1)
        case ModelEvaluated() as data if data.side_by_side:
            figures = "; ".join(map(pooled_text, data.side_by_side))
            round_ = view.rounds[data.round]
            contents = _contents(round_, round_.counted)
            return f"round {data.round}: {figures}; {_round_figures(round_, view)}; new model of {contents}"
        case ModelEvaluated() as data:
            return _evaluation_line(data, view) + _held_back_clause(view, data.round)
        # Sites may keep their scores, so the line does not call this a failure.
        case EvaluationFailed() as data if data.lack:
            round_ = view.rounds[data.round]
            return f"round {data.round}: new model of {_contents(round_, round_.counted)}, no scores"
        case EvaluationFailed() as data:
            held_back = _held_back_clause(view, data.round)
            return f"round {data.round}: the model could not be evaluated: {data.reason}{held_back}"
        case RunFinished() as data:
            reason = f": {data.reason}" if data.reason else ""
            by = f" by {data.by}" if data.by else ""
            return f"run {data.status}{by}{reason}{_result_clause(view)}"
        case _:
            return None


def _start_line(data: RunStarted, view: RunView) -> str:
    participants = view.wording.participants.format(
        count=number_of(data.users, view.wording.users), names=first_of(list(view.real_users), SHOWN_USERS)
    )
    line = f"run {data.run}: {participants}, {data.config.rounds_in_words}, seed {data.config.seed}"
    if data.by:
        line += f", started by {data.by}"
    if attack := attack_text(data):
        line += f"; {attack}"
    if privacy := privacy_of(view):
        line += f"; {privacy.line}. {' '.join(privacy.notes)}"
    return line


def _visitors_model_line(data: ModelPublished, visitors: VisitorsView, *, has_classes: bool) -> str:
    removal = visitors.choice.taken_out.get(data.round)
    source = f"without {parts_in(removal)}" if removal else f"of {number_of(data.updates, 'visitors')}"
    line = f"round {data.round}: new model {source}"
    if new := visitors.examples[data.round]:
        line += f", who report {number_of(new, 'new examples', commas=False)}"
        if has_classes:
            line += f" and {number_of(visitors.corrections[data.round], 'corrections', commas=False)}"
    if data.head:
        line += f"; it rests on {number_of(data.head.answers, 'labels', commas=False)}"
        if data.head.doubted:
            line += f", without {data.head.doubted:,} that the trusted examples contradict"
    return line


def _held_back_clause(view: RunView, number: int) -> str:
    """Return a clause if the website keeps an older model, because this one is worse or has no score, or else ""."""
    if view.visitors is None or number not in view.visitors.choice.held_back:
        return ""
    choice = view.visitors.choice
    why = "clearly below the best so far, so " if choice.held_back[number] == "worse" else ""
    return f"; {why}pages keep {name_of(choice.round)}"


def _result_clause(view: RunView) -> str:
    text = result_text(view)
    if not text:
        return ""
    has_only_lost = view.result is not None and view.result.change == "loss"
    # With another criterion, a run can lose accuracy on purpose.
    is_base_best = view.best is not None and view.best.round == 0
    advice = ": try a lower learning rate" if has_only_lost and is_base_best else ""
    return f"; result: {text}{advice}"


def detailed_line(stored: Stored, view: RunView) -> str | None:
    """Return the line of an event in a live display, or ``None`` if the display leaves the event out."""
    match stored.event.data:
        case RoundStarted() as data:
            by = f" by {data.by}" if data.by else ""
            return f"round {data.round} started{by}"
        # Anybody may take a place, so the number of places does not show who will take part.
        case RoundPlanned() as data if not view.has.places:
            # An asynchronous round may assign no new tasks, and wait for those that are carried over.
            earlier = "" if data.users else f"; {data.carried} of earlier rounds can count"
            return f"round {data.round} planned: {number_of(data.users, 'tasks')}{earlier}"
        # The server has no labels of sites and visitors, and does not learn how many examples they have trained.
        # The ``user`` of a visitor's update only names the place, so the line shows the client.
        case UpdateSubmitted() as data if not view.has.labels:
            return f"round {data.round}: update of {data.client if view.has.places else data.user}"
        # Masked updates report no counts.
        case UpdateSubmitted() as data:
            trained = f"{data.metrics.trained_images} {noun_of(view)} trained" if view.has.user_figures else "masked"
            return f"round {data.round}: {marked_user(view, data.user)} by {data.client}, {trained}"
        case RoundClosed() as data if data.reason != "deadline":
            updates = number_of(data.accepted, "updates", commas=False)
            return f"round {data.round} closed: {updates} accepted, {data.missing} missing"
        case SealsChecked() as data:
            bad = f", and leaves out {first_of(data.bad, SHOWN_REJECTIONS)}" if data.bad else ""
            reply = f"refuses: {data.refusal}" if data.refusal else f"checked the seals{bad}"
            return f"round {data.round}: helper {data.helper} {reply}"
        case MasksSummed() as data:
            return f"round {data.round}: helper {data.helper} sent its sum of masks"
        # Two kinds of model get the log's line, which says more: a linear head that is solved from visitors' examples
        # (this case), and a study or a fit that begins again (the last case).
        case ModelPublished() as data if data.head and view.has.shared_model:
            return log_line(stored, view)
        case ModelPublished() as data if not view.has.study and not (data.fit and data.fit.begins_again):
            line = f"round {data.round}: new model of {_contents(view.rounds[data.round], data.updates)}"
            accuracy = _own_accuracy_line(view, data.round - 1)
            return f"{line}; {accuracy}" if accuracy else line
        case _:
            return log_line(stored, view)


def _labelling_line(view: RunView) -> str | None:
    """Return the totals of labelling once the last user has labels, and ``None`` before that."""
    labels = view.labels
    if labels is None or len(view.labelled) != view.users:
        return None
    labelled = number_of(labels.labelled_examples, noun_of(view), commas=False)
    words = {reason: reason.replace("_", " ") for reason in labels.dropped}
    if view.started is not None and view.started.config.labelling.provider == "model":
        words["unknown"] = "that the labeller was unsure of; see FEDBUS_LABELLER_MIN_PROBABILITY"
    reasons = ", ".join(f"{count} {words[reason]}" for reason, count in labels.dropped.most_common())
    line = f"labelled {labelled} of {number_of(view.users, 'users', commas=False)}, {labels.dropped.total()} dropped"
    return f"{line} ({reasons})" if reasons else line


def _rejection_line(data: UpdateRejected, view: RunView) -> str | None:
    """Return a line for each of a round's first rejections, then one that announces more, and then None."""
    so_far = view.rounds[data.round].rejections
    if so_far <= SHOWN_REJECTIONS:
        return f"round {data.round}: update of {data.user} rejected ({data.code}): {data.reason}; client {data.client}"
    if so_far == SHOWN_REJECTIONS + 1:
        metric = view.has.worded(view.has.metric)
        return f"round {data.round}: more updates were rejected; the line with its {metric.name} will count them"
    return None


def _own_accuracy_line(view: RunView, round_number: int) -> str | None:
    """Return a line with the accuracy of a round's model on the users' own examples, or ``None`` if it is unknown."""
    accuracies = view.shown_own_accuracy
    if (accuracy := accuracies.get(round_number)) is None:
        return None
    gain = ""
    if round_number and 0 in accuracies:
        examples = view.rounds[round_number + 1].compared_examples
        gain = f" ({change_text(ACCURACY, accuracies[0], accuracy, examples)})"
    model = f"round {round_number}" if round_number else "base model"
    return f"{model}: {view.has.worded_on_own(ACCURACY).named(accuracy)} on own {noun_of(view)}{gain}"


def _real_user_line(data: UserEvaluated, view: RunView) -> str | None:
    """Return a site's score, beside that of the best model which it has trained alone on its own data.

    Without a score, return the reason, unless the previous round had the same one.
    """
    user = view.real_users[data.user]
    model = f"round {data.round}" if data.round else "base model"
    if data.side_by_side:
        return f"{model} at {data.user}: {figures_text(data.side_by_side)}"
    if data.score is None:
        before = user.evaluations.get(data.round - 1)
        has_line = data.round > 1 or not view.has.side_by_side
        if before and has_line and before.problem == data.problem:
            return None
        return f"{model} at {data.user}: no scores: {user.why_no_scores}"
    measure = leading_measure(view.criterion, data.score)
    line = f"{model} at {data.user}: {measure.named(measure.of(data.score))}"
    if best := user.best_alone(measure):
        # ``best`` is a round. If it is unknown whether more of the measure is better, it is simply the newest one.
        label = "local-only at best" if measure.is_criterion else "local-only"
        line += f", {label} {measure.text(measure.of(user.alone[best]))}"
    return line


def _evaluation_line(data: ModelEvaluated, view: RunView) -> str:
    """Return a model's main score and its gain over the base model, its other scores, and the figures of its round."""
    before = data.updated.metric.of(data.base)
    after = data.updated.metric.of(data.updated)
    metric = view.has.worded(data.updated.metric)
    examples = f"test {noun_of(view)}"
    # ``users`` lists the sites whose scores were pooled. It is empty if the server has evaluated the model.
    if data.users:
        examples += f" of {number_of(len(data.users), 'sites')}"
    criterion = further_of(view, data.updated)
    further = f", {criterion_text(criterion, data.updated)}" if criterion else ""
    if view.has.only_guesses(data.round):
        return f"base model: {ONLY_GUESSES}"
    if data.round == 0:
        return f"base model: {metric.named(before)} on {data.images} {examples}{further}"

    line = f"round {data.round}: {metric.named(after)} on {examples}"
    # The gain means something only if the same sites have scored the base model.
    is_comparable = not data.users or data.users == view.scored[0].users
    # Beside "clearly below the best", a comparison with the base model would read as a contradiction.
    is_worse = view.visitors is not None and view.visitors.choice.held_back.get(data.round) == "worse"
    if is_comparable and not is_worse and not view.has.untrained_base and before is not None and after is not None:
        line += f" ({change_text(metric, before, after, data.images)})"
    line += further
    shown = {metric.name, criterion.name} if criterion else {metric.name}
    others = {**data.updated.side_measures(), LOSS: LOSS.of(data.updated)}
    for measure, value in others.items():
        if value is not None and measure.name not in shown:
            line += f", {measure.named(value)}"
    return f"{line}, {_round_figures(view.rounds[data.round], view)}"


def _contents(round_: RoundView, updates: int) -> str:
    """Say what a round's model is made of: its ``updates``, or the photos of all sites whose sums stand."""
    return contents_text(round_.head) or number_of(updates, "updates")


def _round_figures(round_: RoundView, view: RunView) -> str:
    """Return a text such as "9 of 10 updates, 1 rejected, ε 2.5, 3.1 s"."""
    # A round in which the operator takes visitors' examples out of the model has no tasks.
    is_removal = view.visitors is not None and round_.number in view.visitors.choice.taken_out
    text = "no new updates" if is_removal else f"{round_.counted} of {round_.users} updates"
    if round_.rejections:
        text += f", {round_.rejections} rejected"
    if round_.privacy is not None and round_.privacy.epsilon is not None:
        text += f", ε {round_.privacy.epsilon:g}"
    # Leave out the labelling, for which the plan of the first round waits.
    seconds = seconds_between(round_.planned_at, round_.published_at) if round_.number == 1 else round_.seconds
    if seconds is not None:
        text += f", {seconds:.1f} s"
    published = round_.rules.published
    if published and published.negative_variances:
        variances = number_of(published.negative_variances, "variances")
        text += f"; {variances} of batch norms became negative, and did not change"
    return text
