"""Describe in one line what a run is doing, and how long it still takes."""

from __future__ import annotations

from datetime import datetime
from statistics import fmean

from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.core.views.pace import about, time_left
from fedbus.agents.core.views.round import RoundView
from fedbus.agents.core.views.run import RunView
from fedbus.agents.tools.cli.event_lines import things_in


def newest_round(view: RunView) -> RoundView | None:
    """Return the round with the highest number, or ``None`` before the first."""
    return view.rounds[max(view.rounds)] if view.rounds else None


def progress_line(view: RunView, now: datetime) -> str:
    """Return a line such as "round 2: 38 of 100 updates, 8.7 s a user, about 9 min to go; run: about 30 min"."""
    round_, left = newest_round(view), time_left(view, now)
    if round_ is None or left.round is None:
        return waits_for(view)
    run = "" if left.run is None or left.run == left.round else f"; run: {about(left.run)}"
    have = f"round {round_.number}: {round_.counted} of {round_.quorum} updates"
    each = fmean(task.predict_s + task.train_s for task in round_.tasks.values() if task.counts)
    return f"{have}, {each:.1f} s a user, {about(left.round)} to go{run}"


def waits_for(view: RunView) -> str:
    """Return a line about the event that the run is waiting for."""
    round_ = newest_round(view)
    if view.started is None:
        return "waiting for its first event"
    if (round_ is None or round_.phase == "asked") and len(view.labelled) < view.users:
        return f"labelling: {len(view.labelled)} of {number_of(view.users, 'users')}"
    if round_ is None:
        return f"waiting for its first round; start it with: fedbus round start {view.run}"
    match round_.phase:
        case "asked":
            return f"waiting for the plan of round {round_.number}"
        case "open" if not round_.counted:
            return _first_tasks(view, round_)
        case "open" if (missing := round_.quorum - round_.counted) > 0:
            return f"waiting for {number_of(missing, 'more updates')} of round {round_.number}"
        case "open":
            return f"round {round_.number} has reached its quorum and is closing"
        case "closed":
            return f"waiting for the model of round {round_.number}"
        case "failed":
            return f"round {round_.number} failed; waiting for the run to end"
        case _ if round_.number < view.rounds_planned:
            return f"waiting for round {round_.number + 1}"
        case "published":
            return f"waiting for the evaluation of round {round_.number}"
        case _:
            return "waiting for its end"


def _first_tasks(view: RunView, round_: RoundView) -> str:
    """Return a line about a round without updates: how many examples its clients have predicted and trained on."""
    progress = [client.progress for client in view.clients.values() if client.progress is not None]
    if not progress:
        return f"round {round_.number}: waiting for the first client"
    images = sum(round_.tasks[each.user].assigned_images for each in progress if each.user in round_.tasks)
    seen = f"{sum(each.images_seen for each in progress)} of {images} {things_in(view)} predicted"
    trained = sum(each.trained_images for each in progress)
    clients = f"{number_of(len(progress), 'clients')} {'works' if len(progress) == 1 else 'work'}"
    return f"round {round_.number}: {clients} on the first tasks; {seen}{f', {trained} trained' if trained else ''}"
