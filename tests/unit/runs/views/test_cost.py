"""The cost of rounds, compared with the sizes of the objects that single users sent and received."""

from collections import Counter

import pytest

from fedbus.agents.core.schemas.events import RoundPlanned, TaskAssigned, UpdateSubmitted
from fedbus.agents.core.schemas.protection import ProtectionSpec
from fedbus.agents.core.schemas.run_config import SCAFFOLD, AsynchronousSpec, QuorumSpec
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.runs.views.cost import COST_EVENTS, Cost, RunCost
from fedbus.runs.views.run import RunView
from tests.support.builders import BASE_REF, Stream, config, planned, run_started
from tests.unit.simulation.test_simulate import events_of, shifted, simulated, small
from tests.vectors.view_case import published


def encoded(encoding):
    return {"training": small().training.model_copy(update={"encoding": encoding})}


def with_state(parameters, task):
    return shifted(parameters, task), parameters


RUNS = {
    "float32": {"fraction": 0.5},
    **{encoding: encoded(encoding) for encoding in ("float16", "int8", "topk:0.03")},
    "scaffold": {"strategy": SCAFFOLD},
    "server state": {"strategy": "fedadam"},
    "protected": {"protection": ProtectionSpec(enabled=True, helpers=("own", "north"), min_users=2, noise=0)},
    "asynchronous": {"asynchronous": AsynchronousSpec(buffer=2)},
    "quorum": {"quorum": QuorumSpec(fraction=0.5)},
}


@pytest.mark.parametrize("name", RUNS)
def test_the_bytes_are_those_of_the_real_objects(name):
    run = simulated(small(**RUNS[name]), train=with_state if name == "scaffold" else shifted, keeps_updates=True)
    log, up, down = list(run.bus.log), Counter(), Counter()
    updates = {stored.sequence: stored.event.data for stored in log if isinstance(stored.event.data, UpdateSubmitted)}
    for number, round_ in RunView.of(log).rounds.items():
        sent = [updates[task.sequence] for task in round_.tasks.values() if task.counts]
        up[number] = sum(ref.size for update in sent for ref in (update.update, update.state) if ref)
    for task in events_of(run, TaskAssigned):
        spec = TaskSpec.model_validate_json(run.bus.objects.read(task.spec))
        down[task.round] += sum(ref.size for ref in (spec.base_model, spec.control, task.state) if ref)

    cost = RunCost.of(stored for stored in log if isinstance(stored.event.data, COST_EVENTS))
    assert {number: each[:2] for number, each in cost.rounds.items()} == {at: (up[at], down[at]) for at in (1, 2)}
    assert cost.totals[0] == Cost()
    assert cost.totals[1] == cost.rounds[1]
    assert cost.total[:2] == (up.total(), down.total())
    assert cost.is_virtual == (name in ("asynchronous", "quorum"))
    if cost.is_virtual:
        assert cost.total.seconds == pytest.approx((log[-1].time - log[0].time).total_seconds())
    assert RunCost.of(log + log) == cost


def test_users_without_events_of_their_own_have_a_cost():
    run = simulated(small(), train=shifted, own_data=True)
    size = events_of(run, RoundPlanned)[0].base_model.size
    assert RunCost.of(run.bus.log).total.megabytes == 2 * 4 * 2 * size / 1e6


def test_a_round_lasts_from_its_first_plan_to_its_first_model_and_pauses_do_not_count():
    stream = Stream()
    stream.add(run_started(config(rounds=3)))
    for data, after_s in (
        (planned(3, 2), 100),
        (planned(9, 9), 1),
        (published(1), 2),
        (published(1), 100),
        (planned(5, 2, round=2), 100),
        (published(2), 7),
        (published(3), 100),
    ):
        stream.add(data, after_s=after_s)
    size = BASE_REF.size
    totals = {0: Cost(), 1: Cost(2 * size, 3 * size, 3), 2: Cost(4 * size, 8 * size, 10)}
    assert RunCost.of(stream.events).totals == totals
