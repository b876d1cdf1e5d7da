"""Estimate how long a run still takes, from its pace so far.

``browser_client/src/runs/pace.ts`` does the same for the dashboard. ``tests/vectors/run_views.json`` has the expected
results for both.
"""

from __future__ import annotations

import math
from datetime import datetime
from typing import NamedTuple

from fedbus.runs.views.pauses import SHORTEST_PAUSE_S, collecting_s, paused_s, server_s
from fedbus.runs.views.round import RoundView, seconds_between
from fedbus.runs.views.run import RunView


class TimeLeft(NamedTuple):
    """The expected seconds to the end of the newest planned round, and to the last model of the run.

    None means unknown.
    """

    round: float | None
    run: float | None


def time_left(view: RunView, now: datetime) -> TimeLeft:
    """Return the expected time that the newest round and the run still take.

    The first updates give the pace of a round. Later rounds are expected to take as long as the latest finished one, or
    as the open one if that is faster, because the first is often much slower. Pauses do not count.
    """
    # A round can be requested while the one before it is open, so the newest planned one counts.
    newest_first = [round_ for _, round_ in sorted(view.rounds.items(), reverse=True) if round_.planned_at is not None]
    if view.finished is not None or not view.has.pace or not newest_first:
        return TimeLeft(None, None)
    newest = newest_first[0]
    finished = [round_ for round_ in newest_first if round_.seconds is not None]
    working_clients = sum(client.progress is not None for client in view.clients.values())
    in_round = _round_left(newest, now, working_clients)
    # The later rounds cannot be estimated before one has finished, for a fit, which ends when it converges, or if they
    # come on request. The run's time is then known only in its last round.
    if not finished or not view.has.interim_models or view.has.rounds_on_request:
        return TimeLeft(in_round, in_round if newest.number == view.rounds_planned else None)
    overhead_s = server_s(finished)
    usual_s = collecting_s(finished[0]) + overhead_s
    if in_round is None and _stands_still(seconds_between(view.last_at, now) or 0.0, usual_s):
        return TimeLeft(None, None)
    elapsed_s = (seconds_between(newest.planned_at, now) or 0.0) - (paused_s(newest) or 0.0)
    if newest.seconds is not None:
        rest_s = 0.0
    elif in_round is not None:
        rest_s = in_round
        usual_s = min(usual_s, elapsed_s + in_round + overhead_s)
    else:
        rest_s = max(0.0, usual_s - elapsed_s)
    return TimeLeft(in_round, rest_s + usual_s * (view.rounds_planned - newest.number))


def _stands_still(silent_s: float, step_s: float) -> bool:
    """Return whether a silence is much longer than the step that should have ended it."""
    return silent_s > 2 * (step_s + SHORTEST_PAUSE_S)


def _round_left(round_: RoundView, now: datetime, clients: int) -> float | None:
    """Return the expected seconds until an open round has its quorum. Return None before any update, and in a pause.

    ``clients`` is the number of clients that have worked in the round.
    """
    done = round_.counted
    missing = round_.quorum - done
    elapsed = seconds_between(round_.planned_at, now)
    since_update_s = seconds_between(round_.counted_at, now)
    if round_.phase != "open" or not done or elapsed is None or since_update_s is None:
        return None
    if missing <= 0:
        return 0.0
    if (pauses_s := paused_s(round_)) is None:
        return None
    elapsed -= pauses_s
    # Clients work in parallel, so when the first one is done, the others are usually almost done. The time up to the
    # latest update has therefore served at least ``clients`` updates.
    between_updates = (elapsed - since_update_s) / max(done, clients)
    task_s = between_updates * max(1, clients)
    if _stands_still(since_update_s, task_s):
        return None
    at_this_pace = missing * between_updates - since_update_s
    # While the next update is late, ``at_this_pace`` keeps falling. The second estimate rises instead: it uses the
    # mean time per update that the round would have if all missing updates came now.
    return max(at_this_pace, missing * elapsed / (done + missing))


def about(seconds: float) -> str:
    """Format an expected duration, rounded up: "about 40 s", "about 9 min" or "about 1 h 20 min"."""
    rounded_s = max(10, 10 * math.ceil(seconds / 10))
    if rounded_s < 90:
        return f"about {rounded_s} s"
    minutes = math.ceil(seconds / 60)
    if minutes < 60:
        return f"about {minutes} min"
    hours, rest = divmod(10 * math.ceil(minutes / 10), 60)
    return f"about {hours} h {rest} min" if rest else f"about {hours} h"
