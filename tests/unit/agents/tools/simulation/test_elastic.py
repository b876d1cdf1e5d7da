"""The step from training in one process to worker processes."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from fedbus.agents.tools.simulation.workers import Elastic


class PairLearner:
    """Trains two users in each call. The update of a user names both."""

    engine = "pairs"

    def at_once(self, spec: object) -> int:
        return 2

    def train(self, tasks: str, shared: object) -> Iterator[str]:
        for start in range(0, len(tasks), 2):
            pair = tasks[start : start + 2]
            yield from (pair for _ in pair)


class SharedInputs:
    """The inputs of a round, without any."""

    spec = None

    def for_tasks(self, tasks: str) -> SharedInputs:
        return self


@pytest.mark.parametrize("users", ["abcdef", "ab"])
def test_workers_take_over_after_a_whole_group(monkeypatch: pytest.MonkeyPatch, users: str):
    monkeypatch.setattr("fedbus.agents.tools.simulation.workers.ALONE_S", 0.0)
    with Elastic(PairLearner(), 2) as crew:
        updates = list(crew.train(users, SharedInputs()))
    # Otherwise, workers would train the second user again.
    assert updates[:2] == ["ab", "ab"]
    assert len(updates) == len(users)
