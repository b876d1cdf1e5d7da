"""The model of a round: updates cannot overflow it, unusually large ones are clipped, and faulty strategies fail."""

from __future__ import annotations

import errno
import itertools
from collections.abc import Sequence

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from fedbus.agents.core.learning.limits import clip_factor, median_limit, value_bound
from fedbus.agents.core.rounds.aggregation import RoundAggregation, RunAggregation
from fedbus.agents.core.schemas.events import RoundClosed, RoundFailed
from fedbus.agents.core.schemas.run_config import AsynchronousSpec, RunConfig
from fedbus.agents.core.strategies.strategy import StrategyFailedError, attributed_to_strategy
from fedbus.agents.runtime.driver import without_waiting
from fedbus.bus.errors import FedbusError
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.replays.dry_run import DryRun
from tests.support.builders import (
    BASE,
    BASE_REF,
    PARAMETERS,
    Stream,
    assigned,
    config,
    planned,
    publish,
    ref_of,
    run_started,
    submitted,
)
from tests.support.faulty_strategy import FAULTS, NAME, Faulty
from tests.unit.agents.core.vectors import VectorSum
from tests.vectors.view_case import closed as closing

HONEST = [np.float32([1, 0, 0, 0]), np.float32([0, 2, 0, 0]), np.float32([0, 0, 3, 0]), np.zeros(4, np.float32)]
HUGE = np.full(PARAMETERS, 1e3, np.float32)


class Round:
    """A round with all updates in the stream."""

    def __init__(self, run: RunConfig, deltas: Sequence[np.ndarray], weights: Sequence[int] | None = None) -> None:
        self.started, self.stream = run_started(run), Stream()
        self.objects = {BASE_REF.sha256: BASE.tobytes()}
        self.stream.add(planned(len(deltas), len(deltas)))
        for index in range(len(deltas)):
            self.stream.add(assigned(f"u{index}"))
        for index, delta in enumerate(deltas):
            weight = 2 if weights is None else weights[index]
            self.stream.add(submitted(f"u{index}", delta, examples=weight, objects=self.objects))

    def read(self) -> RoundAggregation:
        aggregation = RoundAggregation(self.started, 1)
        for stored in self.stream.events:
            aggregation.fold(stored)
        return aggregation

    def add(self, aggregation: RoundAggregation, order: Sequence[int] | None = None) -> int:
        wanted = aggregation.wanted()
        for index in order or range(len(wanted)):
            aggregation.sum.add(wanted[index], self.objects[wanted[index].update.update.sha256])
        return len(wanted)

    def close(self, *readers: RoundAggregation) -> None:
        closed = self.read().decide(self.stream.now)
        assert isinstance(closed, RoundClosed)
        stored = self.stream.add(closed)
        for aggregation in readers:
            aggregation.fold(stored)

    def bits(self, aggregation: RoundAggregation) -> bytes:
        made = aggregation.made(BASE.tobytes(), None)
        return BASE.tobytes() if made is None else made.model.tobytes()


def clipping(multiple: float | None = 2.0, **changes: object) -> RunConfig:
    return config(users=5).model_copy(update={"clip_to_median": multiple, **changes})


@pytest.mark.parametrize("value", [1e30, 1.07e8, 2.0**31, 1024.001])
@pytest.mark.parametrize("strategy", ["fedavg", "fedadam", "median"])
def test_the_aggregator_rejects_a_huge_value_as_the_gateway_does(value: float, strategy: str) -> None:
    given = Round(clipping(None, strategy=strategy), [*HONEST, np.full(PARAMETERS, value, np.float32)])
    aggregation = given.read()
    for pending in aggregation.wanted():
        data = given.objects[pending.update.update.sha256]
        if pending.update.user != "u4":
            aggregation.sum.add(pending, data)
            continue
        with pytest.raises(FedbusError) as rejected:
            aggregation.sum.add(pending, data)
        assert aggregation.rejection_of(pending, rejected.value).code == "magnitude"


@pytest.mark.parametrize("sign", [1, -1])
def test_updates_with_the_largest_values_give_a_finite_model(sign: int) -> None:
    delta = np.full(PARAMETERS, sign * value_bound(20, 1000), np.float32)
    given = Round(clipping(None), [delta] * 20, [1000] * 20)
    aggregation = given.read()
    given.add(aggregation)
    given.close(aggregation)
    made = aggregation.made(BASE.tobytes(), None)
    assert made is not None
    np.testing.assert_array_equal(made.model, delta)


def test_the_limit_is_a_multiple_of_the_median_of_norms_above_zero() -> None:
    assert median_limit([3, 1, 0, 2, 0], 1.5) == 3.0
    assert median_limit([1, 2, 3, 4], 1.5) == 4.5
    assert median_limit([1, 2], 1.5) == 3.0
    assert median_limit([0, 0], 1.5) is None
    assert median_limit([], 1.5) is None


def test_a_round_of_one_or_two_updates_is_not_clipped() -> None:
    for norms in ([5.0], [0.1, 5.0]):
        assert all(clip_factor(norm, median_limit(norms, 1.0)) is None for norm in norms)


def test_only_updates_above_the_limit_are_clipped() -> None:
    given = Round(clipping(), [*HONEST, HUGE])
    aggregation = given.read()
    assert given.add(aggregation) == 5
    given.close(aggregation)
    assert (aggregation.sum.limit.norm, given.add(aggregation), aggregation.wanted()) == (6.0, 1, [])
    total, factor = VectorSum(PARAMETERS), clip_factor(2000.0, 6.0)
    for delta in (*HONEST, HUGE * factor):
        total.add(delta, 2)
    assert given.bits(aggregation) == total.applied_to(BASE).tobytes()
    published = publish(aggregation, given.objects)
    assert published.clip_norm == 6.0


@pytest.mark.parametrize("strategy", ["fedavg", "fedadam"])
def test_the_model_does_not_depend_on_when_and_in_which_order_updates_are_added(strategy: str) -> None:
    given = Round(clipping(strategy=strategy), [*HONEST[:3], HUGE])
    early = given.read()
    given.add(early)
    given.close(early)
    given.add(early)
    late = []
    for order in itertools.permutations(range(4)):
        aggregation = given.read()
        given.add(aggregation, order)
        late.append(given.bits(aggregation))
    assert set(late) == {given.bits(early)}


@settings(max_examples=50)
@given(
    st.lists(st.tuples(st.floats(0, 1000, width=32), st.integers(0, 20)), min_size=1, max_size=7),
    st.floats(0.5, 3),
    st.integers(0, 7),
)
def test_the_model_does_not_depend_on_how_many_updates_were_added_before_the_close(
    updates: list[tuple[float, int]], multiple: float, before: int
) -> None:
    deltas = [np.float32([value, 0, -value, 0]) for value, _ in updates]
    given = Round(clipping(multiple), deltas, [weight for _, weight in updates])
    early, late = given.read(), RoundAggregation(run_started(clipping(multiple)), 1)
    given.add(early, list(range(len(updates)))[:before] or None)
    given.close(early)
    for stored in given.stream.events:
        late.fold(stored)
    given.add(early)
    given.add(late)
    assert early.wanted() == late.wanted() == []
    assert given.bits(early) == given.bits(late)


def test_the_median_does_not_clip() -> None:
    given = Round(clipping(strategy="median"), [*HONEST[:2], HUGE])
    aggregation = given.read()
    given.add(aggregation)
    given.close(aggregation)
    assert (aggregation.sum.limit.norm, aggregation.wanted()) == (None, [])
    assert publish(aggregation, given.objects).clip_norm is None


def test_the_fixed_norm_of_a_run_clips_first() -> None:
    given = Round(clipping(max_update_norm=2.0, over_norm="clip", multiple=0.75), [*HONEST[:3], HUGE])
    aggregation = given.read()
    given.add(aggregation)
    given.close(aggregation)
    assert aggregation.sum.limit.norm == 1.5
    given.add(aggregation)
    late = given.read()
    given.add(late)
    assert given.bits(aggregation) == given.bits(late)


def test_a_run_that_clips_rejects_an_update_without_a_norm() -> None:
    given = Round(clipping(), HONEST[:1])
    without_norm = submitted("u1", HONEST[1], objects=given.objects).model_copy(update={"norm": None})
    given.stream.add(assigned("u1"))
    given.stream.add(without_norm)
    aggregation = given.read()
    valid, invalid = aggregation.wanted()
    aggregation.sum.add(valid, given.objects[valid.update.update.sha256])
    with pytest.raises(FedbusError) as rejected:
        aggregation.sum.add(invalid, given.objects[invalid.update.update.sha256])
    assert aggregation.rejection_of(invalid, rejected.value).code == "norm"


def test_a_run_without_clip_to_median_does_not_clip() -> None:
    given = Round(clipping(None), [*HONEST, HUGE / 20])
    aggregation = given.read()
    given.add(aggregation)
    given.close(aggregation)
    assert (aggregation.sum.limit.norm, aggregation.wanted()) == (None, [])
    assert "clip_norm" not in publish(aggregation, given.objects).model_dump_json()
    assert "clip_to_median" not in given.started.model_dump_json()


def faulty(fault: str, monkeypatch: pytest.MonkeyPatch) -> Round:
    monkeypatch.setenv("FEDBUS_STRATEGIES", NAME)
    run = config(users=2).model_copy(update={"strategy": NAME, "strategy_settings": {"fault": fault}})
    return Round(run, HONEST[:2])


def failure_of(round_: Round, aggregation: RoundAggregation) -> object:
    """Add the updates, close the round and compute the model. Return the decision after the first failure."""
    driver = DryRun(MemoryObjects({**round_.objects, BASE_REF.sha256: BASE.tobytes()}))
    driver.time = round_.stream.now
    closed = without_waiting(driver.last_event(aggregation))
    if not isinstance(closed, RoundClosed):
        return closed
    aggregation.fold(round_.stream.add(closed))
    return without_waiting(driver.last_event(aggregation))


@pytest.mark.parametrize("fault", FAULTS)
def test_a_faulty_strategy_fails_its_round_with_a_code(fault: str, monkeypatch: pytest.MonkeyPatch) -> None:
    round_ = faulty(fault, monkeypatch)
    aggregation = round_.read()
    failed = failure_of(round_, aggregation)
    assert isinstance(failed, RoundFailed)
    assert failed.code == ("strategy_result" if fault in ("nan", "inf", "shape", "state") else "strategy_failed")
    aggregation.fold(round_.stream.add(failed))
    assert aggregation.is_over
    assert aggregation.decide(round_.stream.now) is None
    assert aggregation.wanted() == []


def test_values_that_a_strategy_does_not_write_are_zero(monkeypatch: pytest.MonkeyPatch) -> None:
    round_ = faulty("", monkeypatch)
    monkeypatch.setattr(Faulty, "step", lambda self, accumulator, step: None)
    aggregation = round_.read()
    round_.add(aggregation)
    garbage = [np.full(PARAMETERS, np.nan, np.float32) for _ in range(16)]
    del garbage
    made = aggregation.made(BASE.tobytes(), None)
    assert made is not None
    assert made.server_state is not None
    assert not made.model.any()
    assert not made.server_state.any()


def test_a_round_has_either_a_model_or_a_failure(monkeypatch: pytest.MonkeyPatch) -> None:
    round_ = faulty("step", monkeypatch)
    failed = failure_of(round_, round_.read())
    assert isinstance(failed, RoundFailed)
    published = round_.read().published(BASE_REF, None)
    for first, second in ((failed, published), (published, failed)):
        aggregation = round_.read()
        for data in (failed.model_copy(update={"code": None}), first, second):
            aggregation.fold(Stream(round_.stream.events.copy()).add(data))
        assert (aggregation.state.failed, aggregation.state.published) == (
            (failed, None) if first is failed else (None, published)
        )


def test_a_full_disk_is_not_attributed_to_the_strategy() -> None:
    with pytest.raises(OSError, match="full"), attributed_to_strategy("own", "step"):
        raise OSError(errno.ENOSPC, "full")
    with pytest.raises(StrategyFailedError), attributed_to_strategy("own", "step"):
        raise FileNotFoundError(errno.ENOENT, "its own file")


@pytest.mark.parametrize("left_out", range(3))
def test_a_round_without_one_update_has_the_clipped_mean_of_the_others_and_gets_it_back(left_out: int) -> None:
    deltas = np.diag(np.float32([1, 2, 4, 8]))
    # The last update has no weight, so it does not count towards the median either.
    weights = np.array([3, 5, 7, 0])
    given = Round(clipping(0.75), deltas, weights.tolist())
    aggregation = given.read()
    given.close(aggregation)

    def check_model(users: list[int]) -> None:
        given.add(aggregation)
        norms = deltas.diagonal()[users]
        clipped = deltas[users] * np.minimum(1, 0.75 * np.sort(norms)[len(norms) // 2] / norms)[:, None]
        expected = np.average(clipped, axis=0, weights=weights[users])
        np.testing.assert_allclose(np.frombuffer(given.bits(aggregation), "<f4"), expected, atol=1e-6)

    check_model([0, 1, 2])
    pending = aggregation.state.accepted()[f"u{left_out}"]
    with aggregation.without(pending, given.objects[pending.update.update.sha256]):
        check_model([user for user in range(3) if user != left_out])
    check_model([0, 1, 2])


def test_stale_updates_have_their_scaled_share_in_the_mean_and_in_the_earlier_models() -> None:
    run = config(users=4, rounds=9).model_copy(
        update={"asynchronous": AsynchronousSpec(buffer=4, staleness_exponent=1)}
    )
    aggregation = RoundAggregation(run_started(run).model_copy(update={"batch_norms": (1,)}), 5)
    stream = Stream()
    objects: dict[str, bytes] = {}
    models = {2: ref_of(b"2" * 16), 4: ref_of(b"4" * 16), 5: BASE_REF}
    for data in (planned(1, 4, round=5).model_copy(update={"carried": 3}), assigned("u0", round=5)):
        aggregation.fold(stream.add(data))
    for index, (number, examples) in enumerate([(5, 2), (4, 3), (4, 5), (2, 10)]):
        delta = np.eye(4, dtype=np.float32)[index]
        update = submitted(f"u{index}", delta, round=number, examples=examples, base=models[number], objects=objects)
        aggregation.fold(stream.add(update))
    updates = [(pending, objects[pending.update.update.sha256]) for pending in aggregation.wanted()]
    assert aggregation.sum.add_all(updates) == {}
    assert aggregation.earlier_models == pytest.approx({models[4]: 8 / 20 / 2, models[2]: 10 / 20 / 4})
    made = aggregation.made(BASE.tobytes(), None, earlier=[BASE.tobytes()] * 2)
    np.testing.assert_allclose(made.model, np.array([2, 3 / 2, 5 / 2, 10 / 4]) / 20)


def test_a_round_gets_the_usual_norm_from_before_its_first_plan_and_a_dropped_one_stays_away() -> None:
    run = RunAggregation(run_started(config(users=20, rounds=3).model_copy(update={"outlier_factor": 2})))
    stream = Stream()
    for number, usual_norm in ((1, 3.0), (2, 5.0)):
        run.fold(stream.add(planned(20, 20, round=number)))
        run.fold(stream.add(closing(1, round=number).model_copy(update={"usual_norm": usual_norm})))
    run.drop(1)
    for number in (1, 2, 3):
        run.fold(stream.add(planned(20, 20, round=number)))
    assert {number: each.state.outlier_rule.earlier for number, each in run.rounds.items()} == {2: 3, 3: 5}
