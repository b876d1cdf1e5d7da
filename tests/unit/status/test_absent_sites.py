"""The advice of a waiting run: its absent sites, and the commands for going on."""

import re

import pytest

from fedbus.agents.core.schemas.real_users import PROBLEMS, SiteState
from fedbus.runs.views.run import RunView
from fedbus.status.absent_sites import absent_users
from tests.support.builders import RUN, config
from tests.support.site_views import SITES, SiteRun, joined, scored
from tests.unit.class_sums import taught_run


class Directory:
    """Lists the sites as connected, unless they have another state or None."""

    def __init__(self, **states):
        self.states = dict.fromkeys(SITES, "connected") | states

    async def site_states(self):
        return [SiteState(site=site, state=state) for site, state in self.states.items() if state]


@pytest.mark.parametrize(
    ("state", "problem", "told"),
    [
        ("connected", None, set()),
        ("connected", "inexact", set()),
        ("away", None, {"away", "site join", "site invite"}),
        ("away", "inexact", {"away", "site join", "site invite"}),
        ("revoked", "undecided", {"revoked", "site invite"}),
        (None, None, {"revoked", "site invite"}),
        ("connected", "undecided", {"site approve"}),
        ("away", "declined", {"away", "site approve"}),
        ("connected", "unprotected", {"--masked"}),
        ("away", "unfit_data", {"what to correct"}),
    ],
)
async def test_an_awaited_site_is_named_with_what_would_bring_it_back(state, problem, told):
    run = SiteRun()
    run.add(joined("lyon", problem=problem))
    first, *_ = await absent_users(Directory(lyon=state), run.view) or [""]
    signs = "away", "revoked", "site join", "site invite", "site approve", "--masked", "what to correct"
    assert {sign for sign in signs if PROBLEMS.get(sign, sign) in first} == told


@pytest.mark.parametrize(("version", "remedy"), [("older", "the command that upgrades it"), ("newer", "coordinator")])
async def test_a_site_that_is_refused_for_its_version_is_not_just_away(version, remedy):
    class Refusing:
        async def site_states(self):
            return [SiteState(site=site, state="away", version=version) for site in SITES]

    first, *_ = await absent_users(Refusing(), SiteRun().view)
    assert re.fullmatch(f"waiting for bern: it is refused for its {version} version of fedbus; .*{remedy}", first)


async def test_a_site_that_owes_nothing_may_be_away():
    run = SiteRun()
    run.add(scored("lyon", 0))
    assert await absent_users(Directory(lyon="away"), run.view) == []


@pytest.mark.parametrize(
    ("settings", "away", "way"),
    [
        ({}, ["lyon"], "--sites bern,oslo --start-round$"),
        ({"quorum": 0.6}, ["lyon"], "45 s$"),
        ({"quorum": 0.6}, ["bern", "lyon"], "--sites oslo --start-round$"),
        ({}, SITES, None),
        ({"share_min_count": 10}, ["lyon"], None),
    ],
)
async def test_a_new_run_is_advised_only_if_the_others_cannot_go_on_in_this_one(settings, away, way):
    lines = await absent_users(Directory(**dict.fromkeys(away, "away")), SiteRun(**settings).view)
    assert len(lines) == len(away) + bool(way)
    assert not way or re.search(way, lines[-1])


async def test_the_advised_run_has_the_remaining_rounds_at_their_learning_rates():
    run = SiteRun(training=config().training.model_copy(update={"learning_rate": 0.8, "learning_rate_decay": 0.5}))
    for number in 1, 2:
        run.open(number)
        run.submit(number, *SITES)
        run.publish(number)
    run.open(3)
    *_, way = await absent_users(Directory(lyon="away"), run.view)
    assert way.endswith("--rounds 3 --learning-rate 0.2 --learning-rate-decay 0.5")


@pytest.mark.parametrize(
    ("masked", "states", "way"),
    [
        (False, {"lyon": "away", "oslo": "away"}, "earlier sums stay"),
        (False, dict.fromkeys(taught_run.SITES, "away"), "the sums of 1 site$"),
        (True, {"lyon": "away"}, "fedbus site revoke lyon$"),
        (True, {"lyon": "revoked"}, "the others go on"),
        (True, {"lyon": "away", "oslo": "away"}, "the sums of 3 sites$"),
    ],
)
async def test_a_round_on_request_says_which_sites_it_needs(masked, states, way):
    run = taught_run.TaughtRun(masked=masked)
    run.round(1, **dict.fromkeys(taught_run.SITES, taught_run.sums_of(0)))
    run.round(2)
    view = RunView(RUN)
    for stored in run.stream.events:
        view.fold(stored)
    *_, last = await absent_users(Directory(**{"graz": "connected"} | states), view)
    assert re.search(way, last)


@pytest.mark.parametrize(
    ("masked", "small", "is_awaited"), [(False, 1, False), (False, 4, True), (True, 1, False), (True, 2, True)]
)
async def test_sites_with_too_few_photos_are_awaited_only_if_the_others_are_too_few(masked, small, is_awaited):
    run = taught_run.TaughtRun(masked=masked)
    run.round(1)
    few = set(taught_run.SITES[:small])
    for site in few:
        run.says(site, "few_photos")
    view = RunView.of(run.stream.events)
    assert view.awaited_users.keys() == set(taught_run.SITES) - (set() if is_awaited else few)
    assert bool(await absent_users(Directory(graz="connected"), view)) == is_awaited


async def test_owners_who_are_away_or_undecided_share_a_line_each():
    run = taught_run.TaughtRun()
    run.round(1)
    for site in ("graz", "lyon"):
        run.says(site, "undecided")
    directory = Directory(bern="away", graz="connected", lyon="away", oslo="revoked")
    revoked, away, undecided, _ = await absent_users(directory, RunView.of(run.stream.events))
    assert "fedbus site invite oslo" in revoked
    assert re.fullmatch("waiting for owners to open their links.*: bern, lyon", away)
    assert re.fullmatch("waiting for owners to approve.*: graz", undecided)
