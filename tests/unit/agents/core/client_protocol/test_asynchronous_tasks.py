"""In asynchronous runs, the gateway accepts updates of earlier rounds until they are too old."""

from __future__ import annotations

from fedbus.agents.core.client_protocol.open_run import Ended
from fedbus.agents.core.client_protocol.runs import Runs
from fedbus.agents.core.schemas.events import RoundClosed
from fedbus.agents.core.schemas.run_config import AsynchronousSpec
from fedbus.bus.schemas.payload import Payload
from tests.support.builders import RUN, Stream, assigned, config, planned, run_started, submitted


class Gateway:
    """The gateway's state of one run with four rounds, whose updates may be one model old."""

    def __init__(self) -> None:
        self.runs, self.stream = Runs(), Stream()
        spec = AsynchronousSpec(buffer=1, max_staleness=1)
        self.fold(run_started(config(rounds=4).model_copy(update={"asynchronous": spec})))

    def fold(self, data: Payload) -> Ended | None:
        return self.runs.fold(self.stream.add(data))

    def plan(self, number: int) -> Ended | None:
        ended = self.fold(planned(1, 1, round=number))
        self.fold(assigned(f"u{number}", round=number))
        return ended

    def close(self, number: int) -> Ended | None:
        through = len(self.stream.events)
        return self.fold(
            RoundClosed(run=RUN, round=number, reason="quorum", accepted=1, missing=0, rejected=0, through=through)
        )

    def reason(self, number: int) -> str | None:
        """Return why the task of a round is over."""
        return self.runs.why_over((RUN, number, f"u{number}"), 1)


def test_a_task_stays_open_after_its_round_until_the_next_model_makes_it_too_old() -> None:
    gateway = Gateway()
    for number in (1, 2):
        assert gateway.plan(number) is None
        assert gateway.close(number) is None
    assert gateway.reason(1) is None
    assert gateway.plan(3) == (RUN, 1)
    assert gateway.reason(1) == "the task is too old: the run has newer models"
    assert gateway.reason(2) is None


def test_a_submitted_update_ends_a_task_of_a_closed_round() -> None:
    gateway = Gateway()
    gateway.plan(1)
    gateway.close(1)
    assert gateway.fold(submitted("u1")) == (RUN, 1, "u1")
    assert gateway.reason(1) == "the task's update was submitted"


def test_the_last_round_ends_all_tasks() -> None:
    gateway = Gateway()
    gateway.plan(3)
    gateway.close(3)
    gateway.plan(4)
    assert gateway.close(4) == (RUN,)
    assert gateway.reason(3) == gateway.reason(4) == "the last round is over"
