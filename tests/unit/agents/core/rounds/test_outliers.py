"""A round leaves out updates that are far larger than the others."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

import fedbus
from fedbus import UserTask
from fedbus.agents.core.learning.class_sums import ImpossibleSumsError
from fedbus.agents.core.learning.limits import OUTLIER_NORM, outliers_among
from fedbus.agents.core.rounds.defences import default_outlier_factor
from fedbus.agents.core.rounds.outliers import OutlierRule, SureNorms, UpdateSize
from fedbus.agents.core.rounds.state import RoundState
from fedbus.agents.core.rounds.submissions import PendingUpdate
from fedbus.agents.core.schemas.attacks import AttackSpec
from fedbus.agents.core.schemas.events import (
    MAX_OUTLIERS,
    ModelPublished,
    RoundClosed,
    RoundFailed,
    UpdateRejected,
    UserJoined,
)
from fedbus.agents.core.schemas.run_config import QuorumSpec
from fedbus.agents.core.strategies.strategy import Vector
from fedbus.bus.errors import ObjectMissingError
from fedbus.bus.recording.files import load_recording
from fedbus.bus.schemas.envelope import MAX_EVENT_BYTES, new_event
from fedbus.replays.replay import replay_run
from fedbus.reports.build import build_report
from fedbus.reports.text.results import results_in_words
from fedbus.reports.text.rounds import model_rows
from fedbus.runs.views.run import RunView
from tests.support.builders import BASE, RUN, Stream, assigned, config, planned, run_started, submitted
from tests.support.small_data import few_held_out
from tests.support.verified import problems_of
from tests.unit.agents.core.rounds.test_aggregation import HONEST, HUGE, Round
from tests.vectors.view_case import closed


@pytest.mark.parametrize(
    ("norms", "outliers"),
    [
        ([], ()),
        ([1e6], ()),
        ([2, 200], ()),
        ([2, 201], (1,)),
        ([0, 0, 0, 100], ()),
        ([0, 0, 0, 101], (3,)),
        ([1e-9, 1e-9, 5], ()),
        ([1, 500, 600, 50_000], ()),
        ([3, 1e4, 3, 1e4], (1, 3)),
    ],
)
def test_the_limit_is_100_times_the_median_and_at_least_100(norms: Sequence[float], outliers: tuple[int, ...]) -> None:
    assert outliers_among({at: (norm, 20) for at, norm in enumerate(norms)}) == outliers


def test_only_the_limit_of_a_large_user_grows_with_their_examples() -> None:
    small = dict.fromkeys(range(5), (1.0, 20))
    assert outliers_among(small | {5: (5_000, 1_000), 6: (5_001, 1_000), 7: (101, 20), 8: (100, 1)}) == (6, 7)


@pytest.mark.parametrize("strategy", ["fedavg", "fednova", "scaffold"])
def test_the_model_is_that_of_the_others_although_the_outlier_was_added(strategy: str) -> None:
    run = config(users=5).model_copy(update={"strategy": strategy})
    made = []
    for round_ in Round(run, HONEST), Round(run, [*HONEST, HUGE]):
        aggregation = round_.read()
        round_.add(aggregation)
        round_.close(aggregation)
        round_.add(aggregation)
        made.append(round_.bits(aggregation))
    assert made[0] == made[1]
    (rejection,) = aggregation.refusals()
    assert (rejection.user, rejection.client, rejection.code) == ("u4", "client", "norm")
    end = aggregation.state.closed
    assert end is not None
    assert (end.accepted, end.rejected, end.missing, len(end.outliers)) == (4, 1, 0, 1)


@pytest.mark.parametrize(
    "changes",
    [
        {"max_update_norm": 1e4},
        {"clip_to_median": 2},
        {"strategy": "krum"},
        {"attack": AttackSpec(kind="noise")},
        {"sites": ("u0", "u1", "u2", "u3", "u4")},
        {"code_digest": "0" * 64},
    ],
)
def test_runs_with_a_defence_an_attack_sites_or_own_code_leave_nothing_out(changes: dict[str, Any]) -> None:
    round_ = Round(config(users=5).model_copy(update=changes), [*HONEST, HUGE])
    end = round_.read().decide(round_.stream.now)
    assert isinstance(end, RoundClosed)
    assert end.accepted == 5
    assert "outliers" not in end.model_dump_json()


def test_the_longest_list_of_outliers_fits_into_an_event() -> None:
    longest = closed(1).model_copy(update={"outliers": (10**11,) * MAX_OUTLIERS})
    assert len(new_event(longest, source="test").to_json()) < MAX_EVENT_BYTES


def train(parameters: Vector, task: UserTask) -> Vector:
    return parameters + np.float32(1000 if task.user == "user-000" else 2**-10)


@pytest.mark.parametrize(
    "settings",
    [{}, {"users": 70}, {"asynchronous": {"buffer": 3}, "devices": "phones,dropout=0"}],
    ids=str,
)
@pytest.mark.in_ci("{}")
def test_a_simulation_names_the_outlier_and_replays(settings: dict[str, Any]) -> None:
    usual = {"users": 4, "examples_per_user": 2, "rounds": 3}
    run = simulate_small(train=train, updates=True, **(usual | settings))
    rejected = [event.data for event in run.events() if isinstance(event.data, UpdateRejected)]
    assert {each.user for each in rejected if each.code == "norm"} == {"user-000"}
    assert all((row.loss or 0) < 5 for row in run.report().rounds)
    assert "that of user-000 (client " in results_in_words(run.report())[0]
    assert not run.replay().differences


def test_the_report_counts_an_outlier_among_the_expected_updates() -> None:
    report = simulate_small(train=train, users=4, examples_per_user=2, rounds=1).report()
    assert "3/4" in model_rows(report, str)[-1]


def test_the_state_of_an_outlier_is_not_kept() -> None:
    states = {}

    def with_state(parameters: Vector, task: UserTask) -> tuple[Vector, Vector]:
        states[task.user] = task.state is not None
        return train(parameters, task), np.ones(1, np.float32)

    simulate_small(train=with_state, users=3, examples_per_user=2, rounds=2)
    assert states == {"user-000": False, "user-001": True, "user-002": True}


def sizes(*norms: float, examples: int = 20) -> dict[str, UpdateSize]:
    return {f"{examples}/{at}": UpdateSize(norm, examples, examples) for at, norm in enumerate(norms)}


RULE = OutlierRule(factor=2, fewest=5)


@pytest.mark.parametrize(
    ("norms", "count"),
    [
        ([1] * 19 + [2], 0),
        ([1] * 19 + [2.01], 1),
        ([1] * 18 + [9, 9], 2),
        ([1] * 95 + [9] * 5, 5),
        ([0.1] * 15 + [1] * 5, 0),
        ([1] * 4 + [4], 0),
        ([1] * 4 + [4.01], 1),
        ([0] * 90 + [0.1] * 8 + [1, 1], 0),
        ([0] * 19 + [9], 0),
        ([1] * 999 + [10], 0),
    ],
)
def test_the_strict_limit_follows_the_largest_usual_norm(norms: Sequence[float], count: int) -> None:
    assert len(RULE.outliers(sizes(*norms), rate=1)) == count


def test_large_and_small_users_have_higher_limits() -> None:
    usual = sizes(*[1] * 18)
    assert not RULE.outliers(usual | sizes(200, examples=2_000) | sizes(20, examples=2), rate=1)
    assert len(RULE.outliers(usual | sizes(201, examples=2_000) | sizes(21, examples=2), rate=1)) == 2


@pytest.mark.parametrize(("norm", "count"), [(6, 0), (6.01, 1)])
def test_a_longer_training_raises_the_limit_by_its_square_root(norm: float, count: int) -> None:
    others = {user: size._replace(trained=7) for user, size in sizes(*[1] * 19).items()}
    assert len(RULE.outliers(others | {"alone": UpdateSize(norm, 20, 20, 16 * 7)}, rate=1)) == count


@pytest.mark.parametrize(("own_examples", "accepted"), [(False, 20), (True, 19)])
def test_the_only_user_with_many_mistakes_stays_if_the_gateway_has_counted_them(
    own_examples: bool, accepted: int
) -> None:
    run = config(users=20).model_copy(update={"outlier_factor": 2})
    round_ = Round(run, [HONEST[0]] * 20)
    alone = submitted("u19", 3 * HONEST[0])
    metrics = alone.metrics.model_copy(update={"trained_images": 140, "own_examples": own_examples})
    round_.stream.events.pop()
    round_.stream.add(alone.model_copy(update={"metrics": metrics}))
    end = round_.read().decide(round_.stream.now)
    assert isinstance(end, RoundClosed)
    assert end.accepted == accepted


def test_a_user_stays_whose_norm_has_not_fallen_with_the_others() -> None:
    rule = replace(RULE, earlier=RULE.earlier_after(sizes(*[1] * 20).values(), rate=0.1))
    assert not rule.outliers(sizes(*[0.01] * 19, 0.75), rate=0.05)
    assert rule.outliers(sizes(*[0.01] * 19, 0.76), rate=0.05)
    assert rule.outliers(sizes(*[0] * 19, 1.01), rate=0.05)
    assert not replace(rule, follows_rate=False, earlier=1).outliers(sizes(*[0.01] * 19, 1.5), rate=0.05)


@given(st.lists(st.floats(0, 50), min_size=1, max_size=40), st.integers(1, 40), st.sampled_from([0, 0.1, 5]))
def test_an_update_that_is_sure_to_count_is_never_left_out(norms: list[float], seen: int, earlier: float) -> None:
    rule = replace(RULE, earlier=earlier)
    sure = SureNorms(rule, len(norms), rate=1)
    for norm in norms[:seen]:
        sure.note(norm)
    updates = sizes(*norms)
    assert all(updates[user].norm > sure.limit for user in rule.outliers(updates, rate=1))


def test_twenty_sites_leave_out_a_hostile_one_and_keep_a_large_one() -> None:
    names = tuple(f"u{index}" for index in range(20))
    run = config(users=20).model_copy(update={"sites": names})
    run = run.model_copy(update={"outlier_factor": default_outlier_factor(run)})
    round_ = Round(run, [-3 * HONEST[0], 40 * HONEST[0], *[HONEST[0]] * 18], [10, 500, *[10] * 18])
    aggregation = round_.read()
    round_.close(aggregation)
    assert [rejection.user for rejection in aggregation.refusals()] == ["u0"]


def test_a_site_cannot_hide_the_examples_that_its_updates_claim() -> None:
    stream = Stream()
    joined = UserJoined(run=RUN, user="u0", examples=100)
    started = run_started(config(users=2).model_copy(update={"sites": ("u0", "u1")}))
    again = joined.model_copy(update={"attempt": 2})
    for data in started, joined, planned(2, 2), assigned("u0"), submitted("u0", examples=10**6), again:
        stream.add(data)
    assert build_report(RunView.of(stream.events), None).real_users[0].examples == 10**6


def test_equal_weights_with_clipping_limit_a_site_that_claims_many_examples() -> None:
    names = tuple(f"u{index}" for index in range(20))
    run = config(users=20).model_copy(update={"sites": names, "equal_weights": True, "clip_to_median": 1.5})
    round_ = Round(run, [-25 * HONEST[0], *[HONEST[0]] * 19], [10**6, *[10] * 19])
    aggregation = round_.read()
    round_.close(aggregation)
    round_.add(aggregation)
    model = np.frombuffer(round_.bits(aggregation), np.float32)
    np.testing.assert_allclose(model - BASE, (19 - 1.5) / 20 * HONEST[0], atol=1e-6)


@pytest.mark.parametrize(
    ("users", "error", "decision"),
    [
        (10, ImpossibleSumsError, RoundClosed),
        (9, ImpossibleSumsError, RoundFailed),
        (10, ObjectMissingError, RoundFailed),
    ],
)
def test_one_impossible_update_fails_no_round_of_ten(users: int, error: type, decision: type) -> None:
    round_ = Round(config(users=users), [HONEST[0]] * users)
    aggregation = round_.read()
    rejected = aggregation.rejection_of(aggregation.wanted()[0], error("why"))
    aggregation.fold(round_.stream.add(rejected))
    assert isinstance(aggregation.decide(round_.stream.now), decision)


def simulate_small(**settings: Any) -> fedbus.Simulation:
    return fedbus.simulate(sources={"held_out": str(few_held_out())}, workers=1, **settings)


def simulate_twenty(**settings: Any) -> fedbus.Simulation:
    data = {"held_out": str(few_held_out()), "partition": "dirichlet:0.5+linear"}
    usual = {"users": 20, "examples_per_user": 30, "rounds": 3, "model": "perceptron", "workers": 1}
    return fedbus.simulate(sources=data, **(usual | settings))


def models_of(run: fedbus.Simulation) -> list[str]:
    return [event.data.model.sha256 for event in run.events() if isinstance(event.data, ModelPublished)]


def test_an_honest_run_is_plain_fedavg() -> None:
    assert models_of(simulate_twenty()) == models_of(simulate_twenty(outlier_factor=0))


def test_a_forged_update_is_left_out_whatever_its_factor_and_the_run_replays() -> None:
    flipped = simulate_twenty(attack="sign-flip,users=0.05,strength=25", updates=True)
    assert models_of(flipped) == models_of(simulate_twenty(attack="noise,users=0.05"))
    assert not flipped.replay().differences
    undefended = simulate_twenty(attack="sign-flip,users=0.05,strength=25", outlier_factor=0)
    assert flipped.report().rounds[-1].accuracy > undefended.report().rounds[-1].accuracy + 0.1


@pytest.fixture(scope="module")
def attacked() -> fedbus.Simulation:
    """A round in which one user of 20 sends its update times -25."""
    return simulate_twenty(attack="sign-flip,users=0.05,strength=25", rounds=1, updates=True)


def test_events_and_reports_name_a_forged_update_that_is_left_out(attacked: fedbus.Simulation) -> None:
    run = attacked.recording
    (attacker,) = run.view.started.attackers
    (model,) = [event.data for event in run.events() if isinstance(event.data, ModelPublished)]
    assert (model.updates, model.examples < 600, len(model.outliers)) == (19, True, 1)
    assert "19/20" in model_rows(run.report(), str)[-1]
    assert f"left out in 1 round, first in round 1 that of {attacker} " in results_in_words(run.report())[0]
    assert list(run.what_if(attack="noise,users=0.1").updates) == [18]


@pytest.mark.parametrize(("outliers", "is_valid"), [((), True), ((1,), False)])
def test_a_replay_checks_forged_outliers_unless_an_earlier_version_has_not_recorded_them(
    attacked: fedbus.Simulation, outliers: tuple[int, ...], is_valid: bool, tmp_path: Path
) -> None:
    changes = {"outliers": outliers, "updates": 20, "examples": 600}
    attacked.record(tmp_path / "run.jsonl")
    recording = load_recording(tmp_path / "run.jsonl")
    events = list(recording.events)
    for index, stored in enumerate(events):
        if isinstance(data := stored.event.data, ModelPublished):
            event = stored.event.model_copy(update={"data": data.model_copy(update=changes)})
            events[index] = replace(stored, event=event)
    assert (not replay_run(events, recording.objects).differences) == is_valid
    assert (not problems_of(events, dict(recording.objects))) == is_valid


def train_with_factor(factor: float, parameters: Vector, task: UserTask) -> Vector:
    return parameters + np.float32(2**-10 * (factor if task.user == "user-010" else 1))


@pytest.mark.parametrize(("factor", "settings"), [(-8, {"updates": True}), (50, {}), (-25, {"workers": 2})])
@pytest.mark.in_ci("-8-settings0", "50-settings1")
def test_a_simulation_has_the_model_of_the_others(factor: float, settings: dict[str, Any]) -> None:
    hostile = simulate_twenty(train=partial(train_with_factor, factor), rounds=2, **settings)
    assert models_of(hostile) == models_of(simulate_twenty(train=partial(train_with_factor, 1), rounds=2))


@pytest.mark.parametrize(
    ("norms", "earlier"),
    [([9, 9, 9, 9, 0], 3), ([1, 1, 1, 2.468, 9], 4.9), ([1] * 5, 3), ([1] * 289 + [2] + [9] * 10, 4)],
    ids=["too few", "two digits of the second largest", "never lower", "at most ten hostile ones"],
)
def test_the_next_round_gets_the_largest_usual_norm_so_far(norms: Sequence[float], earlier: float) -> None:
    assert replace(RULE, earlier=3).earlier_after(sizes(*norms).values(), rate=0.5) == earlier


@pytest.mark.parametrize(
    ("norms", "count"), [([1, 1, 3], 0), ([1, 1, 3.01], 1), ([2, 4], 0), ([2, 4.01], 1), ([3.01], 1)]
)
def test_a_round_of_few_updates_is_also_judged_by_the_earlier_ones(norms: Sequence[float], count: int) -> None:
    rule = replace(RULE, earlier=3)
    updates = sizes(*norms, 0)
    assert len(rule.outliers(updates, rate=0.5)) == count


def test_updates_without_examples_are_judged_like_others() -> None:
    assert RULE.outliers(sizes(*[1] * 19, 3, examples=0), rate=1) == ["0/19"]


@pytest.mark.parametrize(
    ("factor", "earlier", "limit"), [(2, 0, 6), (2, 10, 7.5), (1.25, 10, 6.25), (2, 1e6, OUTLIER_NORM)]
)
def test_the_norm_that_is_sure_to_count_follows_the_updates_so_far(factor: float, earlier: float, limit: float) -> None:
    sure = SureNorms(replace(RULE, factor=factor, earlier=earlier), tasks=20, rate=0.5)
    for norm in (5, 1, 3, 4):
        sure.note(norm)
    assert sure.limit == limit


@pytest.mark.parametrize(("task_round", "outliers"), [(5, {"u19"}), (4, {"u19"}), (3, set())])
def test_a_stale_update_may_be_as_much_larger_as_its_learning_rate_was(task_round: int, outliers: set[str]) -> None:
    state = RoundState(RUN, 5, QuorumSpec(), planned(20, 20, round=5), outlier_rule=replace(RULE, decay=0.5))
    for index in range(20):
        user = f"u{index}"
        state.counted[user] = PendingUpdate(index, submitted(user, round=task_round if index == 19 else 5))
    assert state.outliers_by(dict.fromkeys(state.counted, 1.0) | {"u19": 8}) == outliers


@pytest.mark.parametrize(
    ("counts_trained", "own_examples", "outliers"), [(False, False, set()), (True, False, {"u19"}), (True, True, set())]
)
def test_a_large_user_who_stops_early_gets_the_limit_of_the_examples_that_were_trained(
    counts_trained: bool, own_examples: bool, outliers: set[str]
) -> None:
    rule = replace(RULE, counts_trained=counts_trained)
    state = RoundState(RUN, 1, QuorumSpec(), planned(20, 20), outlier_rule=rule)
    for index in range(20):
        update = submitted(f"u{index}", examples=200 if index == 19 else 2)
        metrics = update.metrics.model_copy(update={"trained_images": 14, "own_examples": own_examples})
        state.counted[update.user] = PendingUpdate(index, update.model_copy(update={"metrics": metrics}))
    assert state.outliers_by(dict.fromkeys(state.counted, 1.0) | {"u19": 8}) == outliers


def test_the_close_of_a_round_passes_its_usual_norm_on_in_units_of_the_learning_rate() -> None:
    round_ = Round(config(users=20).model_copy(update={"outlier_factor": 2}), [HONEST[2]] * 20)
    assert round_.read().decide(round_.stream.now).usual_norm == 3 / planned(20, 20).learning_rate
