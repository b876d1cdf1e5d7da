"""The step from training in one process to worker processes."""

from __future__ import annotations

import os
import resource
from collections.abc import Iterator
from dataclasses import dataclass

import numpy as np
import pytest

from fedbus.simulation.learners.learner import SimulatedLearner
from fedbus.simulation.round_data import RoundInputs
from fedbus.simulation.time_shares import CpuSeconds, TimeShares
from fedbus.simulation.workers.elastic import Elastic
from fedbus.simulation.workers.pool import shrinking_parts
from fedbus.simulation.workers.processes import Mailbox, WorkerFailedError


@dataclass
class Task:
    user: str


class PairLearner(SimulatedLearner):
    """Trains two users in each call. The update of a user names both."""

    engine = scores = None

    def __init__(self) -> None:
        super().__init__(None)

    def at_once(self, spec: object) -> int:
        return 2

    def train(self, tasks: list[Task], shared: RoundInputs) -> Iterator[tuple[str, float, bytes | None]]:
        for start in range(0, len(tasks), 2):
            pair = "".join(task.user for task in tasks[start : start + 2])
            yield from ((pair, shared.base[0], shared.states.get(user)) for user in pair)


def inputs(value: float, **states: bytes) -> RoundInputs:
    return RoundInputs(None, np.full(3, value, np.float32).tobytes(), None, states=states)


@pytest.fixture(autouse=True)
def workers_at_once(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("fedbus.simulation.workers.elastic.ALONE_S", -1.0)


@pytest.mark.parametrize("users", ["abcdef", "ab"])
def test_workers_take_over_after_a_whole_group(users: str):
    with Elastic(PairLearner(), 2) as executor:
        updates = [pair for pair, _, _ in executor.train(list(map(Task, users)), inputs(0))]
    # Otherwise, workers would train the second user again.
    assert updates[:2] == ["ab", "ab"]
    assert len(updates) == len(users)


def test_each_job_has_the_model_of_its_round_and_its_users_states_and_no_file_stays_open():
    users, files = "abcdefghijklmnopqrstuvwx", os.listdir("/dev/fd")
    with Elastic(PairLearner(), 2) as executor:
        for number in range(3):
            states = {user: f"{user}{number}".encode() for user in users[number::3]}
            updates = list(executor.train(list(map(Task, users)), inputs(number, **states)))
            assert [update[1:] for update in updates] == [(number, states.get(user)) for user in users]
    del executor
    assert len(os.listdir("/dev/fd")) <= len(files)


def test_short_rounds_return_from_the_workers(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(PairLearner, "train", lambda _, tasks, shared: (os.getpid() for _ in tasks))
    with Elastic(PairLearner(), 2) as executor:
        assert set(executor.train(list(map(Task, "abcdef")), inputs(0))) > {os.getpid()}
        monkeypatch.setattr("fedbus.simulation.workers.elastic.ALONE_S", 1e6)
        assert set(executor.train(list(map(Task, "abcdef")), inputs(1))) == {os.getpid()}


def test_workers_start_although_few_files_may_be_open():
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (len(os.listdir("/dev/fd")) + 5, limits[1]))
    try:
        with Elastic(PairLearner(), 4) as executor:
            assert len(list(executor.train(list(map(Task, "abcdefgh")), inputs(0)))) == 8
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)


@pytest.mark.skipif(not os.path.exists("/dev/full"), reason="needs a device without room")
@pytest.mark.parametrize("in_worker", [False, True])
def test_a_mailbox_without_room_ends_the_simulation_with_advice(monkeypatch: pytest.MonkeyPatch, in_worker: bool):
    parent, put = os.getpid(), Mailbox.put

    def put_without_room(mailbox: Mailbox, value: object) -> str:
        with open("/dev/full", "wb") as full:
            return put(Mailbox(full.fileno()) if (os.getpid() != parent) == in_worker else mailbox, value)

    monkeypatch.setattr(Mailbox, "put", put_without_room)
    with Elastic(PairLearner(), 2) as executor, pytest.raises(WorkerFailedError, match=r"no room.*fewer workers"):
        list(executor.train(list(map(Task, "abcdefgh")), inputs(0)))


@pytest.mark.parametrize(
    ("tasks", "at_once", "most", "sizes"),
    [
        (16, 1, 100, [4, 3, 2, 1, 1, 1, 1, 1, 1, 1]),
        (12, 1, 2, [2, 2, 2, 1, 1, 1, 1, 1, 1]),
        (35, 4, 100, [8, 4, 4, 4, 4, 4, 4, 3]),
        (10, 64, 0, [5, 5]),
        (0, 1, 1, []),
    ],
)
def test_jobs_get_smaller_and_have_whole_calls(tasks: int, at_once: int, most: int, sizes: list[int]):
    parts = [range(tasks)[part] for part in shrinking_parts(tasks, 2, at_once, most)]
    assert list(map(len, parts)) == sizes
    assert [task for part in parts for task in part] == list(range(tasks))


@pytest.mark.parametrize("in_memory", [True, False])
def test_a_mailbox_has_the_last_value_of_either_side(monkeypatch: pytest.MonkeyPatch, in_memory: bool):
    if not in_memory:
        monkeypatch.delattr(os, "memfd_create", raising=False)
    here = Mailbox()
    there = Mailbox(os.dup(here.descriptor))
    for value in (os.urandom(1 << 20), "short", os.urandom(1 << 17)):
        here.put(value)
        assert there.get() == value
        here, there = there, here
    here.close()
    there.close()


def test_the_shares_of_all_processes_add_up_to_the_time_of_the_cores():
    shares = TimeShares.of(5.0, 2, [CpuSeconds(0.0, 0.0, 1.0), CpuSeconds(3.0, 4.0, 4.0), CpuSeconds(3.0, 4.0, 4.5)])
    assert (
        str(shares) == "5.0 s on 2 cores: 60% arithmetic, 20% other client work, 15% server, 5% idle or other programs"
    )
    with_threads = TimeShares.of(1.0, 1, [CpuSeconds(3.0, 3.5, 4.0)])
    assert (with_threads.arithmetic, with_threads.idle) == (0.75, 0.0)
