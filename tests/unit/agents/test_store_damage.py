"""The dispatcher fails the runs that have lost an event."""

from unittest.mock import AsyncMock

from fedbus.agents.core.rounds.run_state import RunState
from fedbus.agents.dispatcher.store_damage import StoreDamage
from tests.support.builders import RUN, Stream, config, labelled, run_started


async def test_a_run_with_a_lost_event_fails_once():
    bus, state = AsyncMock(unreadable=(7,)), RunState(run_started(config()))
    bus.unreadable_subjects.return_value = ["ev.run.round.started.1"]
    damage = StoreDamage(bus)
    assert [await damage.fail_runs([state], AsyncMock()) for _ in range(2)] == [[RUN], []]
    assert state.decide().reason.endswith("ev.run.round.started.1 cannot be read (lost events: 7)")


async def test_a_run_with_a_lost_start_fails():
    stream, agent = Stream(), AsyncMock()
    bus = AsyncMock(unreadable=(stream.add(run_started(config())).sequence,))
    bus.find.return_value = None
    damage = StoreDamage(bus)
    damage.note_orphan(stream.add(labelled("user-0")))
    await damage.fail_runs([], agent)
    finished, _ = agent.publish.await_args.args
    assert (finished.run, finished.status) == (RUN, "failed")
