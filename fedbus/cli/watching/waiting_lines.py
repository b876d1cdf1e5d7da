"""Describe in one line what an open run is waiting for, as far as its events tell.

``fedbus.status`` finds out why a wait is long.
"""

from __future__ import annotations

from datetime import datetime
from statistics import fmean

from fedbus.cli.watching.run_phrases import SHOWN_USERS, noun_of
from fedbus.data.wording import first_of, number_of, some_of
from fedbus.runs.views.pace import about, time_left
from fedbus.runs.views.round import RoundView
from fedbus.runs.views.run import RunView
from fedbus.status.needs import awaited_helpers, collecting_round


def progress_line(view: RunView, now: datetime) -> str:
    """Return a line such as "round 2: 38 of 100 updates, 8.7 s a user, about 9 min to go; run: about 30 min"."""
    # A round can be requested while the one before it is open, and has no tasks until it is planned.
    planned = [number for number, round_ in view.rounds.items() if round_.planned_at is not None]
    round_ = view.rounds[max(planned)] if planned else None
    left = time_left(view, now)  # The expected seconds to the end of the round and of the run, each None if unknown.
    # Sites get no forecast, because the speed of one says nothing about that of another.
    if round_ is None or left.round is None or view.has.named_users:
        return waiting_line(view)
    line = f"round {round_.number}: {round_.counted} of {round_.quorum} updates"
    # Masked updates report no counts or times.
    if view.has.user_figures:
        task_s = fmean(task.predict_s + task.train_s for task in round_.tasks.values() if task.counts)
        line += f", {task_s:.1f} s a user"
    line += f", {about(left.round)} to go"
    if left.run is not None and left.run != left.round:
        line += f"; run: {about(left.run)}"
    return line


def waiting_line(view: RunView) -> str:
    """Return a line about the event that the run is waiting for."""
    round_ = view.newest_round
    if view.started is None:
        return "waiting for its first event"
    # Before the first round, the server labels each user's examples.
    if (round_ is None or round_.phase == "asked") and view.unlabelled_users > 0:
        line = f"labelling: {len(view.labelled)} of {number_of(view.users, 'users', commas=False)}"
        return f"{line}, {number_of(view.photos_seen, 'photos')} seen" if view.photos_seen else line
    if lines := awaited_helpers(view):
        return "; ".join(lines.values())
    if view.has.rounds_on_request and (round_ is None or view.is_idle):
        return f"waiting for owners to send, or for: fedbus round start {view.run}"
    if round_ is None:
        return f"waiting for its first round; start it with: fedbus round start {view.run}"
    if view.has.rounds_on_request and (open_round := collecting_round(view)):
        missing = number_of(open_round.quorum - open_round.counted, "more sites" if open_round.counted else "sites")
        owners = some_of(list(view.awaited_users), SHOWN_USERS)
        return f"waiting for owners: round {open_round.number} needs the sums of {missing}, and asks {owners}"
    if lines := awaited_users(view):
        return first_of(list(lines.values()), SHOWN_USERS, "; ")
    return _phase_line(view, round_, has_stop_rule=view.started.config.has_stop_rule)


def _phase_line(view: RunView, round_: RoundView, *, has_stop_rule: bool) -> str:
    """Return a line about what follows the present phase of the newest round."""
    failure = round_.rules.failed
    # A run with website visitors goes on after some kinds of failure.
    if failure and not view.has.survives(failure.code):
        return f"round {round_.number} failed; waiting for the run to end"
    # Early stopping needs the round's scores before the next round can begin. Between rounds, nothing else is to come.
    needs_scores = round_.phase == "published" and (has_stop_rule or view.is_between_rounds)
    match round_.phase:
        case "asked":
            return f"waiting for the plan of round {round_.number}"
        case "open" if view.has.places and round_.counted < round_.users:
            return f"round {round_.number}: waiting for {view.wording.users}: {round_.counted} of {round_.users}"
        case "open" if not round_.counted and not view.has.named_users:
            # Until the first update arrives, only the clients' progress shows that they work.
            return _first_tasks_line(view, round_)
        case "open" if round_.counted < round_.quorum:
            return f"waiting for {number_of(round_.quorum - round_.counted, 'more updates')} of round {round_.number}"
        case "open":
            return f"round {round_.number} has reached its quorum and is closing"
        case "closed":
            return f"waiting for the model of round {round_.number}"
        case _ if round_.number < view.rounds_planned and not needs_scores:
            # This round is over, and the next one need not wait for its evaluation.
            return f"waiting for round {round_.number + 1}"
        case "published" if view.has.evaluations:
            # The scores are needed either to end the last round, or to decide on early stopping.
            return f"waiting for the evaluation of round {round_.number}"
        case _:
            return "waiting for its end"


def awaited_users(view: RunView) -> dict[str, str]:
    """Return a line for each awaited site, by name. It names the site's problem, or else what the site has to send."""
    return {
        name: f"waiting for {name}: {view.real_users[name].problem or what}"
        for name, what in view.awaited_users.items()
    }


def _first_tasks_line(view: RunView, round_: RoundView) -> str:
    """Return a line about a round without updates: how many examples its clients have predicted and trained on."""
    reports = [client.progress for client in view.clients.values() if client.progress is not None]
    if not reports:
        return f"round {round_.number}: waiting for a device"
    verb = "works" if len(reports) == 1 else "work"
    line = f"round {round_.number}: {number_of(len(reports), 'clients')} {verb} on the first tasks"
    # Clients that mask their updates report no counts.
    if view.has.user_figures:
        examples = sum(round_.tasks[report.user].assigned_examples for report in reports if report.user in round_.tasks)
        seen = sum(report.images_seen for report in reports)
        line += f"; {seen} of {examples} {noun_of(view)} predicted"
        if trained := sum(report.trained_images for report in reports):
            line += f", {trained} trained"
    return line
