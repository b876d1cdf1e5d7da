"""Gather what the sites of a run with a teacher have measured of one model, beside the teacher and their own models.

``browser_client/src/runs/side_by_side.ts`` does the same for the dashboard.
"""

from __future__ import annotations

from pydantic import Field

from fedbus.agents.core.schemas.real_users import PROBLEMS
from fedbus.agents.core.schemas.side_by_side import PooledSideBySide, SideBySide
from fedbus.bus.schemas.values import Frozen, optional
from fedbus.runs.views.real_user import RealUserView
from fedbus.runs.views.run import RunView

NOT_SCORED = "it has not scored this model yet"


class EarlierScores(Frozen):
    """The scores that a site has sent for the model of an earlier round."""

    round: int
    counts: SideBySide


class SideBySideResult(Frozen):
    """The scores of one model, as numbers of photos."""

    round: int
    pooled: tuple[PooledSideBySide, ...] = Field(description="a sum for each measure, once all sites have answered")
    sites: dict[str, SideBySide]
    without_scores: dict[str, str] = Field(description="why each of the other sites has none")
    earlier: dict[str, EarlierScores] = optional({}, "the latest scores of those of them that have any")
    unconfirmed: tuple[str, ...] = Field(description="the classes that nobody has given to a photo")


def side_by_side_of(view: RunView) -> SideBySideResult | None:
    """Return the scores of the newest model. Return None before round 1 has one, and for other kinds of runs."""
    number = view.newest_model_round
    if not (view.has.side_by_side and number):
        return None
    round_ = view.rounds[number]
    pooled = round_.evaluation.side_by_side if round_.evaluation else ()
    sites = site_counts(view, number)
    # Some readers get only the pooled figures.
    with_scores = {*sites, *(site for pool in pooled for site in pool.users)}
    others = [user for name, user in view.real_users.items() if name not in with_scores]
    latest = {user.user: _latest_scores(user) for user in others}
    head = round_.head
    return SideBySideResult(
        round=number,
        pooled=pooled,
        sites=sites,
        without_scores={user.user: _why_no_scores(user, number) for user in others},
        earlier={name: scores for name, scores in latest.items() if scores},
        unconfirmed=tuple(view.class_name(index) for index in head.unconfirmed) if head else (),
    )


def site_counts(view: RunView, number: int) -> dict[str, SideBySide]:
    """Return the counts of each site that has sent some for the model of a round."""
    answers = {name: user.evaluations.get(number) for name, user in view.real_users.items()}
    return {name: answer.side_by_side for name, answer in answers.items() if answer and answer.side_by_side}


def _latest_scores(user: RealUserView) -> EarlierScores | None:
    """Return the site's newest scores of a round's model. Owners come on different days, so few score the newest."""
    for number, answer in sorted(user.evaluations.items(), reverse=True):
        if number and answer.side_by_side:
            return EarlierScores(round=number, counts=answer.side_by_side)
    return None


def _why_no_scores(user: RealUserView, number: int) -> str:
    answer = user.evaluations.get(number)
    if answer and answer.problem:
        return PROBLEMS[answer.problem]
    return user.problem or NOT_SCORED
