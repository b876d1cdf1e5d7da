"""When the updates of simulated devices arrive, and which ones are lost."""

from __future__ import annotations

from datetime import timedelta
from math import inf
from types import SimpleNamespace

import numpy as np
import pytest

from fedbus.agents.core.schemas.results import UpdateMetrics
from fedbus.simulation.arrivals import VirtualTime
from fedbus.simulation.fleets.drawn import FleetSpec, SimulatedFleet
from fedbus.simulation.fleets.faults import DeviceFault, FaultyFleet, LostUpdate, Offline, SlowDevice
from fedbus.simulation.round_data import RoundInputs, TrainedUpdate
from tests.support.builders import BASE_REF, START, assigned, ref_of

SPEC = FleetSpec(examples_per_s=2, download_bytes_s=10, upload_bytes_s=4, spread=0, network_spread=0, dropout=0)
METRICS = UpdateMetrics(predictions=(), examples=6, mismatched_images=0, trained_images=14)
TASK_S = 10 + 1 + 7 + 5
"""A device downloads 100 bytes, predicts 6 examples, trains 14, and uploads 20 bytes."""


class Devices(VirtualTime):
    def __init__(self, *faults: DeviceFault) -> None:
        super().__init__(FaultyFleet(SimulatedFleet(SPEC, 0), faults), START)

    def assign(self, *users: str, round: int = 1, **settings: object) -> None:
        spec = SimpleNamespace(**{"time_limit_s": None, "ditto": None, "base_model": BASE_REF} | settings)
        content = {"labels": (0,) * 6, "shard": ref_of(bytes(30)), "state": ref_of(bytes(12))}
        tasks = [assigned(user, round=round).model_copy(update=content) for user in users]
        self.begin(tasks, RoundInputs(spec, bytes(50), None, control=np.zeros(2, np.float32)), self)

    def train(self, tasks, shared) -> list[TrainedUpdate]:
        self.most_trained = shared.most_trained
        return [TrainedUpdate(task.user, bytes(12), "", 1.0, METRICS, state=bytes(8)) for task in tasks]

    def arrivals(self, until_s: float | None = None) -> list[tuple[str, float]]:
        until = None if until_s is None else START + timedelta(seconds=until_s)
        return [(arrival.client, self.seconds()) for arrival in iter(lambda: self.next(until), None)]

    def seconds(self) -> float:
        return (self.clock() - START).total_seconds()


def test_updates_arrive_by_their_time_and_a_deadline_loses_none() -> None:
    devices = Devices(SlowDevice("slow", 2), SlowDevice("slow", 1.5))
    devices.assign("slow", "second", "first")
    assert (devices.arrivals(TASK_S - 1), devices.seconds()) == ([], TASK_S - 1)
    assert devices.arrivals(TASK_S) == [("second", TASK_S), ("first", TASK_S)]
    assert (devices.arrivals(5), devices.seconds()) == ([], TASK_S)
    devices.assign("first", round=2, ditto=0.1)
    assert devices.arrivals() == [("first", 2 * TASK_S + 7), ("slow", 3 * TASK_S)]


def test_milestones_count_from_the_assignment_and_a_time_limit_from_the_download() -> None:
    devices = Devices(Offline("late", 0, 103), SlowDevice("slow", 2))
    devices.arrivals(100)
    devices.assign("late", "slow", time_limit_s=25)
    assert devices.most_trained == pytest.approx({"late": (25 - 11) * 2, "slow": (25 - 22) * 1})
    arrival = devices.next(None)
    metrics, times = arrival.trained.metrics, arrival.times
    assert (metrics.fetch_s, metrics.predict_s, metrics.train_s) == pytest.approx((10, 1, 7))
    assert (times.upload_s, times.complete_s, times.submitted_s) == pytest.approx((3 + 18, 3 + TASK_S, 3 + TASK_S))


@pytest.mark.parametrize(
    ("faults", "arrives_s"),
    [
        ([LostUpdate("ann")], None),
        ([LostUpdate("ann", 2)], None),
        ([LostUpdate("ann", 1), LostUpdate("bob"), Offline("bob")], TASK_S),
        ([Offline("ann")], None),
        ([Offline("ann", TASK_S - 1, TASK_S)], None),
        ([Offline("ann", TASK_S, inf)], TASK_S),
        ([Offline("ann", 10, 40), Offline("ann", 0, 10)], 40 + TASK_S),
        ([Offline("ann", 0, 10), Offline("ann", 11, 40)], None),
    ],
)
def test_an_update_is_lost_if_its_device_leaves_before_the_end(faults: list[DeviceFault], arrives_s) -> None:
    devices = Devices(*faults)
    devices.assign("ann", round=2)
    assert devices.arrivals() == ([("ann", arrives_s)] if arrives_s else [])
