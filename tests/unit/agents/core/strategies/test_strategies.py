"""Each strategy computes what its paper defines, with the same bits for any order of updates and any block size."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Sequence
from typing import Any

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from numpy.typing import NDArray

from fedbus.agents.core.learning.augment import default_augmentation
from fedbus.agents.core.learning.encodings import encode_update
from fedbus.agents.core.learning.limits import NonFiniteUpdateError
from fedbus.agents.core.learning.local_method import LocalMethod, StepCorrection, UserVectors
from fedbus.agents.core.rounds.aggregation import RoundAggregation
from fedbus.agents.core.rounds.server_update import AggregatedModel
from fedbus.agents.core.schemas.run_config import AsynchronousSpec, RunConfig
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.core.strategies import stored_updates
from fedbus.agents.core.strategies.accumulators import StoredUpdates
from fedbus.agents.core.strategies.median import median_of_sorted
from fedbus.agents.core.strategies.registry import built_in, create_strategy
from fedbus.agents.core.strategies.strategy import LocalWork, Step
from fedbus.agents.runtime.driver import without_waiting
from fedbus.bus.errors import ObjectCorruptError
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.replays.dry_run import DryRun
from tests.support.builders import (
    ANY_REF,
    Stream,
    assigned,
    config,
    planned,
    ref_of,
    run_started,
    strategies_for_any_model,
    submitted,
)
from tests.support.decoding import decode_update
from tests.unit.agents.core.vectors import VectorSum, vectors

STRATEGIES = strategies_for_any_model()
SIZE = 7
PARENT = np.float32([-0.0, 0.0, 1, -1, 0.3, 1e-30, 3e7])
DELTAS = vectors(SIZE, special=True)
UPDATES = st.lists(st.tuples(DELTAS, st.integers(0, 1000)), min_size=1, max_size=6)
Updates = Sequence[tuple[NDArray[np.float32], int]]


def settings_for(strategy: str, **changes: object) -> RunConfig:
    return config().model_copy(update={"strategy": strategy, **changes})


def task_spec(learning_rate: float, **changes: Any) -> TaskSpec:
    return TaskSpec(
        run="run",
        round=1,
        artifacts=ANY_REF,
        base_model=ANY_REF,
        learning_rate=learning_rate,
        epochs=1,
        augmentations=0,
        augmentation=default_augmentation(),
        encoding="float32",
        **changes,
    )


def round_of(
    run: RunConfig,
    updates: Updates,
    *,
    order: Sequence[int] | None = None,
    encoding: str = "float32",
    kept: bytes = b"",
) -> tuple[RoundAggregation, bytes, bytes | None]:
    """Return a round with all updates added in this order, and the bytes of its parent and of the server state."""
    stream, aggregation = Stream(), RoundAggregation(run_started(run), 1)
    plan = planned(len(updates), len(updates)).model_copy(
        update={"base_model": ref_of(PARENT.tobytes()), "server_state": ref_of(kept) if kept else None}
    )
    aggregation.fold(stream.add(plan))
    data = {}
    for index, (delta, weight) in enumerate(updates):
        aggregation.fold(stream.add(assigned(f"u{index}")))
        data[f"u{index}"] = encode_update(delta, encoding)
        update = submitted(f"u{index}", delta, base=plan.base_model, examples=weight)
        aggregation.fold(stream.add(update.model_copy(update={"encoding": encoding})))
    wanted = aggregation.wanted()
    for index in order or range(len(updates)):
        aggregation.sum.add(wanted[index], data[wanted[index].update.user])
    assert aggregation.wanted() == []
    return aggregation, PARENT.tobytes(), kept or None


def made(run: RunConfig, updates: Updates, **how: object) -> AggregatedModel | None:
    aggregation, parent, kept = round_of(run, updates, **how)  # type: ignore[arg-type]
    return aggregation.made(parent, kept)


def bits(result: AggregatedModel | None) -> tuple[bytes, bytes] | None:
    if result is None:
        return None
    return result.model.tobytes(), b"" if result.server_state is None else result.server_state.tobytes()


@pytest.mark.parametrize("strategy", STRATEGIES)
@settings(max_examples=40)
@given(
    encoding=st.sampled_from(["float32", "float16", "int8", "topk:0.5"]),
    clip=st.sampled_from([None, 10.0]),
    updates=UPDATES,
    data=st.data(),
)
def test_any_order_of_arrival_gives_the_same_bits(
    strategy: str, encoding: str, clip: float | None, updates: Updates, data: st.DataObject
) -> None:
    run = settings_for(strategy, max_update_norm=clip, over_norm="clip" if clip else "refuse")
    order = data.draw(st.permutations(range(len(updates))))
    assert bits(made(run, updates, encoding=encoding)) == bits(made(run, updates, encoding=encoding, order=order))


@pytest.mark.parametrize("strategy", STRATEGIES)
def test_the_width_of_a_block_changes_no_bit(strategy: str, monkeypatch: pytest.MonkeyPatch) -> None:
    generator = np.random.default_rng(0)
    updates = [(generator.normal(size=SIZE).astype(np.float32), 1 + index) for index in range(4)]
    whole = bits(made(settings_for(strategy), updates))
    monkeypatch.setattr(stored_updates, "BLOCK_BYTES", 2 * 4 * len(updates))
    blocks = Step.blocks
    monkeypatch.setattr(Step, "blocks", lambda self: blocks(self, 2))
    assert bits(made(settings_for(strategy), updates)) == whole


def test_adding_an_update_does_not_sum_the_weights_of_all_others(monkeypatch: pytest.MonkeyPatch) -> None:
    reads = list[StoredUpdates]()
    monkeypatch.setattr(StoredUpdates, "weight", property(reads.append))
    round_of(settings_for("median"), [(np.ones(SIZE, np.float32), 1)] * 3)
    assert not reads


@pytest.mark.parametrize("strategy", STRATEGIES)
def test_a_round_whose_updates_have_no_weight_leaves_model_and_state_as_they_are(strategy: str) -> None:
    kept = np.full(len(built_in()[strategy].VECTORS) * SIZE, 0.5, "<f4").tobytes()
    updates = [(np.ones(SIZE, np.float32), 0)] * 2
    aggregation, parent, before = round_of(settings_for(strategy), updates, kept=kept)
    assert aggregation.made(parent, before) is None
    driver = DryRun(MemoryObjects({ref_of(data).sha256: data for data in (parent, kept)}))
    closed = without_waiting(driver.last_event(aggregation))
    aggregation.fold(Stream().add(closed))
    published = without_waiting(driver.last_event(aggregation))
    assert (published.model, published.server_state) == (ref_of(parent), ref_of(kept) if kept else None)


@given(updates=UPDATES)
def test_fedavg_is_the_weighted_mean_of_the_fixed_point_sum(updates: Updates) -> None:
    total = VectorSum(SIZE)
    for delta, weight in updates:
        total.add(delta, weight)
    result = made(settings_for("fedavg"), updates)
    expected = total.applied_to(PARENT).tobytes()
    assert (PARENT.tobytes() if result is None else result.model.tobytes()) == expected


@given(updates=UPDATES)
def test_the_median_ignores_weights_other_than_zero(updates: Updates) -> None:
    result = made(settings_for("median"), updates)
    counted = [delta for delta, weight in updates if weight > 0]
    if not counted:
        assert result is None
        return
    assert result is not None
    median = np.median(np.array(counted, np.float64), axis=0).astype(np.float32)
    expected = (PARENT.astype(np.float64) + median).astype(np.float32)
    np.testing.assert_array_equal(result.model, expected)


@pytest.mark.parametrize(
    ("values", "median"),
    [([3.0], 3.0), ([1, 9, 2], 2.0), ([4, 1, 3, 2], 2.5), ([-0.0, 0.0, -0.0], 0.0), ([3e38, 3e38], np.float32(3e38))],
)
def test_a_median_is_the_middle_value_or_half_the_sum_of_two(values: list[float], median: float) -> None:
    found = median_of_sorted(np.sort(np.float32(values))[:, None])
    assert found.tobytes() == np.float32([median]).tobytes()


@given(updates=st.lists(DELTAS, min_size=3, max_size=7), malicious=DELTAS)
def test_a_malicious_minority_cannot_move_the_median_out_of_the_range_of_the_others(
    updates: list[NDArray[np.float32]], malicious: NDArray[np.float32]
) -> None:
    minority = (len(updates) - 1) // 2
    median = median_of_sorted(np.sort([*updates, *[malicious * np.float32(1e6)] * minority], axis=0))
    assert (np.min(updates, axis=0) <= median).all()
    assert (median <= np.max(updates, axis=0)).all()


def test_fedadam_computes_the_steps_of_its_paper() -> None:
    eta, b1, b2, tau = 0.5, 0.8, 0.95, 0.01
    run = settings_for("fedadam", strategy_settings={"server_learning_rate": eta, "beta1": b1, "beta2": b2, "tau": tau})
    generator = np.random.default_rng(1)
    x, m, v = PARENT.astype(np.float64), np.zeros(SIZE), np.full(SIZE, tau**2)
    kept = b""
    for _ in range(3):
        delta = generator.normal(size=SIZE).astype(np.float32)
        result = made(run, [(delta, 3)], kept=kept)
        assert result is not None
        assert result.server_state is not None
        m = b1 * m + (1 - b1) * delta
        v = b2 * v + (1 - b2) * delta.astype(np.float64) ** 2
        np.testing.assert_allclose(result.server_state, np.concatenate([m, v]), rtol=1e-6)
        np.testing.assert_allclose(result.model, x + eta * m / (np.sqrt(v) + tau), rtol=1e-5, atol=1e-7)
        kept = result.server_state.tobytes()


@pytest.mark.parametrize("radius", [None, 0.7])
def test_centred_clipping_computes_the_steps_of_its_paper(radius: float | None) -> None:
    chosen = {"iterations": 3} | ({} if radius is None else {"radius": radius})
    run = settings_for("centred-clipping", strategy_settings=chosen)
    generator = np.random.default_rng(1)
    centre, kept = np.zeros(SIZE), b""
    for _ in range(2):
        updates = generator.normal(size=(5, SIZE)).astype(np.float32)
        result = made(run, [(delta, 1 + index) for index, delta in enumerate(updates)], kept=kept)
        assert result is not None
        assert result.server_state is not None
        for _ in range(3):
            distances = np.linalg.norm(updates - centre, axis=1)
            limit = np.median(distances) if radius is None else radius
            centre = centre + ((updates - centre) * np.minimum(1, limit / distances)[:, None]).mean(axis=0)
        np.testing.assert_allclose(result.server_state, centre, rtol=1e-5, atol=1e-6)
        np.testing.assert_allclose(result.model, PARENT + centre, rtol=1e-5, atol=1e-6)
        kept = result.server_state.tobytes()


@pytest.mark.parametrize("weighted", [False, True])
def test_scaffold_keeps_the_mean_of_the_control_variates_of_its_clients(weighted: bool) -> None:
    # The third client selected no example, and the fourth user never takes part.
    steps, examples, users = (1, 4, 0), (2, 3, 5), 4
    shares = np.array(examples) / 10 if weighted else np.full(3, 1 / 3)
    strategy = create_strategy("scaffold", {"weighted": weighted})
    model, control, own = np.zeros(SIZE, np.float32), np.zeros(SIZE, np.float32), np.zeros((3, SIZE), np.float32)
    generator = np.random.default_rng(1)
    for number in (1, 2, 3):
        spec = task_spec(0.1 / number, has_control=True)
        ends = [model + generator.normal(size=SIZE).astype(np.float32) * (taken > 0) for taken in steps]
        means = strategy.new_accumulator(SIZE)
        for index, end in enumerate(ends):
            method = LocalMethod(spec, model, UserVectors(state=own[index], control=control))
            delta, state = method.result(end, steps[index])
            assert state is not None
            own[index] = state
            work = LocalWork(steps[index], spec.learning_rate, 0.0)
            means.add_trained(f"u{index}", [(slice(0, SIZE), delta)], examples[index], work)
        step = Step(number, model, {"control": control}, np.zeros_like(model), {"control": np.zeros_like(model)}, users)
        strategy.step(means, step)
        np.testing.assert_allclose(step.model, shares @ ends, rtol=1e-5, atol=1e-6)
        control, model = step.after["control"], step.model
        np.testing.assert_allclose(control, 3 / users * (shares @ own), rtol=1e-5, atol=1e-5)


def test_fednova_equals_fedavg_if_all_clients_take_as_many_steps() -> None:
    updates = [(np.full(SIZE, index, np.float32), 2 * index) for index in range(1, 5)]
    nova, average = (made(settings_for(strategy), updates) for strategy in ("fednova", "fedavg"))
    assert nova is not None
    assert average is not None
    np.testing.assert_allclose(nova.model, average.model, rtol=1e-6, atol=1e-6)


@pytest.mark.parametrize(("proximal", "momentum"), [(4.0, 0.0), (0.0, 0.5), (0.0, 0.0)])
def test_fednova_counts_steps_with_a_proximal_term_or_momentum(proximal: float, momentum: float) -> None:
    # All clients have the same constant gradient, so their normalised updates are equal.
    start, rate, steps = np.zeros(SIZE, np.float32), 0.125, (1, 3, 40)
    spec = task_spec(rate, momentum=momentum)
    mean, distances = create_strategy("fednova", {}).new_accumulator(SIZE), []
    for index, taken in enumerate(steps):
        correction, end = StepCorrection(spec, proximal, start), start
        for _ in range(taken):
            end = correction.correct(end, end - np.float32(rate))
        distances.append(-end[0] / rate)
        mean.add_trained(f"u{index}", [(slice(0, SIZE), end)], 1, LocalWork(taken, rate, momentum, proximal))
    normalised = np.empty(SIZE, np.float32)
    mean.write(normalised)
    np.testing.assert_allclose(normalised, -rate, rtol=1e-5)
    assert mean.effective_steps == pytest.approx(np.mean(steps if proximal else distances), rel=1e-5)


def test_an_anchored_model_keeps_a_part_of_its_distance_from_the_first_one() -> None:
    plan = planned(1, 1)
    run = settings_for("anchored", strategy_settings={"pull": 0.25 / plan.learning_rate})
    first = np.zeros(SIZE, np.float32)
    delta = np.ones(SIZE, np.float32)
    result = made(run, [(delta, 1)], kept=first.tobytes())
    assert result is not None
    np.testing.assert_allclose(result.model, 0.75 * (PARENT + delta), rtol=1e-6)
    assert result.server_state is not None
    np.testing.assert_array_equal(result.server_state, first)


def test_the_anchor_is_the_first_model_of_the_run() -> None:
    result = made(settings_for("anchored"), [(np.ones(SIZE, np.float32), 1)])
    assert result is not None
    assert result.server_state is not None
    np.testing.assert_array_equal(result.server_state, PARENT)


def test_parent_and_server_state_must_have_the_right_size() -> None:
    aggregation, parent, _ = round_of(settings_for("fedadam"), [(np.ones(SIZE, np.float32), 1)])
    with pytest.raises(ObjectCorruptError, match="server state"):
        aggregation.made(parent, b"\0" * 4)
    with pytest.raises(ObjectCorruptError, match="base model"):
        aggregation.made(parent[:-1], None)


def test_updates_are_stored_separately_and_invalid_ones_leave_no_trace() -> None:
    stored = StoredUpdates(SIZE)
    rows = {user: np.arange(SIZE, dtype=np.float32) * sign for user, sign in (("b", 1), ("a", -1), ("c", 2))}

    def parts(user: str, encoding: str = "float32"):
        data = encode_update(rows[user], encoding)
        return [(slice(0, SIZE), decode_update(data, encoding, SIZE))]

    invalid = [(slice(0, 3), np.ones(3, np.float32)), (slice(3, 4), np.full(1, np.nan, np.float32))]

    stored.add("b", parts("b"), 2)
    with pytest.raises(NonFiniteUpdateError):
        stored.add("invalid", invalid, 1)
    stored.add("a", parts("a"), 3)
    stored.add("weightless", parts("c"), 0)
    stored.add("c", [(np.uint32([6, 1]), np.float32([12, 2]))], 1)
    assert (stored.weight, stored.weights) == (6, {"b": 2, "a": 3, "c": 1})
    ((block, values),) = stored.blocks()
    assert block == slice(0, SIZE)
    np.testing.assert_array_equal(values, [rows["a"], rows["b"], np.float32([0, 2, 0, 0, 0, 0, 12])])


@pytest.mark.parametrize("strategy", STRATEGIES)
def test_a_run_can_store_all_settings_of_a_strategy(strategy: str) -> None:
    chosen = create_strategy(strategy, {}).model_dump()
    run = RunConfig.model_validate(settings_for(strategy).model_dump() | {"strategy_settings": chosen})
    assert create_strategy(strategy, run.strategy_settings) == create_strategy(strategy, {})


def test_only_strategies_with_vectors_have_a_server_state() -> None:
    for strategy in STRATEGIES:
        result = made(settings_for(strategy), [(np.ones(SIZE, np.float32), 1)])
        assert result is not None
        assert (result.server_state is not None) == bool(built_in()[strategy].VECTORS)


def test_the_memory_of_a_median_does_not_grow_with_the_number_of_updates() -> None:
    script = """
import resource
import numpy as np
from fedbus.agents.core.strategies.accumulators import StoredUpdates
from fedbus.agents.core.strategies.median import Median
from fedbus.agents.core.strategies.strategy import Step

size = 1_000_000
stored, values = StoredUpdates(size), np.ones(size, np.float32)
step = Step(1, values, None, np.empty(size, np.float32), {})
for count in range(1, 41):
    stored.add(f"u{count}", [(slice(0, size), values)], 1)
    if count in (10, 40):
        Median().step(stored, step)
        print(resource.getrusage(resource.RUSAGE_SELF).ru_maxrss // 1024)
"""
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, timeout=60, check=True)
    peak_mb_of_10, peak_mb_of_40 = map(int, done.stdout.split())
    # The 30 additional updates have 120 MB.
    assert peak_mb_of_40 - peak_mb_of_10 < 30


def test_a_pull_never_takes_the_model_beyond_its_anchor() -> None:
    first = np.arange(SIZE, dtype=np.float32)
    run = settings_for("anchored", strategy_settings={"pull": 3 / planned(1, 1).learning_rate})
    np.testing.assert_allclose(made(run, [(first, 1)], kept=first.tobytes()).model, first, atol=1e-6)


def test_scaffold_scales_its_step_and_counts_only_clients_with_examples() -> None:
    strategy = create_strategy("scaffold", {"server_learning_rate": 0.5, "weighted": False})
    means = strategy.new_accumulator(3)
    for user, value, examples in (("a", 2, 7), ("b", 4, 3), ("empty", 100, 0)):
        means.add_trained(user, [(slice(0, 3), np.full(3, value, np.float32))], examples, LocalWork(4, 0.25, 0.0))
    parent, model, control = np.ones((3, 3), np.float32)
    strategy.step(means, Step(1, parent, None, model, {"control": control}, users=5, statistics=slice(2, 3)))
    np.testing.assert_allclose(model, 1 + 0.5 * 3)
    # Running statistics have no gradient to correct.
    np.testing.assert_allclose(control, [-2 / 5 * 3, -2 / 5 * 3, 0])


def test_fednova_takes_a_stale_update_with_the_learning_rate_and_the_steps_of_its_task() -> None:
    training = config().training.model_copy(update={"learning_rate_decay": 0.5, "proximal": 2.0, "momentum": 0.0})
    run = settings_for("fednova", training=training, asynchronous=AsynchronousSpec(buffer=1, staleness_exponent=0))
    aggregation = RoundAggregation(run_started(run), 3)
    stream = Stream()
    objects: dict[str, bytes] = {}
    update = submitted("u0", round=1, examples=3, objects=objects)
    for data in (planned(1, 1, round=3), update):
        aggregation.fold(stream.add(data))
    aggregation.sum.add(*aggregation.wanted(), objects[update.update.sha256])
    # Each example and its augmentations are one batch.
    steps = update.metrics.examples
    pull = 2.0 * 0.1 / 0.5**2
    normaliser = (1 - (1 - pull) ** steps) / pull
    np.testing.assert_allclose(aggregation.made(bytes(16), None).model, 0.5 * steps / normaliser, rtol=1e-5)


@pytest.mark.parametrize(
    ("proximal", "momentum", "is_refused"), [(0, 0.5, False), (3.9, 0, False), (4, 0, True), (1, 0.5, True)]
)
def test_fednova_refuses_a_training_whose_steps_it_cannot_count(
    proximal: float, momentum: float, is_refused: bool
) -> None:
    training = config().training.model_copy(update={"learning_rate": 0.25, "proximal": proximal, "momentum": momentum})
    assert bool(create_strategy("fednova", {}).conflict_with_training(training)) == is_refused
