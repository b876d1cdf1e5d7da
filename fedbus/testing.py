"""A kit for your own tests: whole runs in virtual time, with devices and faults, and without a broker.

Test what becomes of a run when an update is lost::

    from fedbus.testing import lose_update, simulate

    def test_a_round_closes_without_a_lost_update():
        run = simulate(users=5, rounds=2, quorum={"fraction": 0.8}, faults=[lose_update("user-003", round=2)])
        assert run.one("round.closed", round=2).data.accepted == 4

A user is a simulated participant, who trains on one device. A task is one user's work in one round. The agents are the
server processes of fedbus.

Equal arguments give equal events, with the same times and the same models.

``feed(agent, recording)`` runs an agent of your own on a recording, and returns the events that it has published.
"""

from __future__ import annotations

import atexit
import os
import shutil
import tempfile
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from functools import cache
from math import ceil, inf
from pathlib import Path
from typing import TYPE_CHECKING, Any, Unpack

from fedbus.bus.process.server_features import require_server_features

# Programs import this module directly. Without the server's features, the next imports would fail with no advice.
# ruff: noqa: E402
require_server_features(__name__)

from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.api.recordings import Recording, load_recording
from fedbus.api.results import Event, public_event
from fedbus.api.run_settings import Settings, prepared_run
from fedbus.api.simulated_run import Simulation
from fedbus.bus.process.blocking import run_to_end
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import payloads
from fedbus.data.dataset import load_dataset, write_dataset
from fedbus.own_agents.agent import OwnAgent, feed_recording
from fedbus.own_agents.errors import AgentFunctionError
from fedbus.preparing.checks.run_data import user_name
from fedbus.requests.sources import RunSources
from fedbus.simulation.fleets.by_name import open_fleet
from fedbus.simulation.fleets.faults import DeviceFault, FaultyFleet, LostUpdate, Offline, SlowDevice
from fedbus.simulation.fleets.fleet import Device, Fleet
from fedbus.simulation.learners.with_function import TrainUser
from fedbus.simulation.run import AGENTS, Agent, Restart
from fedbus.simulation.simulate import SimulatedBus, SimulationOptions, SimulationRefusedError
from fedbus.simulation.simulate import simulate as simulate_run

if TYPE_CHECKING:
    from fedbus.api.datasets import Dataset, SuggestedModel
    from fedbus.settings import RunSettings

__all__ = [
    "START",
    "Device",
    "Fleet",
    "Trial",
    "crash",
    "feed",
    "go_offline",
    "lose_update",
    "simulate",
    "slow_down",
]

START = datetime(2026, 1, 1, tzinfo=UTC)
"""Virtual time at which runs start by default."""
EVALUATED = 100
"""Held-out examples for the evaluation by default. With all 2,000 of the sample, it would take longer than the run."""
Fault = DeviceFault | Restart
_FUNCTIONS: Mapping[type[Fault], str] = {
    LostUpdate: "lose_update",
    SlowDevice: "slow_down",
    Offline: "go_offline",
    Restart: "crash",
}
"""The function that returns each fault, for messages."""


class Trial(Simulation):
    """A simulated run with functions for assertions about its events."""

    def find(self, type: str, **fields: object) -> list[Event]:
        """Return the events of a type whose data have these values.

        ``run.find("update.rejected", user="user-003")`` returns all updates of a user that were rejected.

        Raises:
            ValueError: The event type is unknown.
        """
        _check_event_type(type)

        def has_values(event: Event) -> bool:
            return all(getattr(event.data, name) == value for name, value in fields.items())

        return list(filter(has_values, (event for event in self.events() if event.type == type)))

    def one(self, type: str, **fields: object) -> Event:
        """Return the only event of a type whose data have these values.

        Raises:
            AssertionError: No event or more than one matches.
            ValueError: The event type is unknown.
        """
        found = self.find(type, **fields)
        if len(found) != 1:
            wanted = ", ".join(f"{name}={value!r}" for name, value in fields.items())
            others = "\n".join(f"  {event.data!r}" for event in self.find(type)[:10])
            raise AssertionError(f"{len(found)} events {type} with {wanted or 'any data'}; all {type}:\n{others}")
        return found[0]

    def seconds(self, event: Event) -> float:
        """Return the virtual time of an event, in seconds since the start of the run."""
        return (event.time - next(self.events()).time).total_seconds()


def simulate(
    config: Settings | None = None,
    /,
    *,
    data: Dataset | str | os.PathLike[str] | None = None,
    model: SuggestedModel | str | os.PathLike[str] | None = None,
    devices: str | Fleet = "equal",
    faults: Iterable[Fault] = (),
    train: TrainUser | None = None,
    starts_at: datetime = START,
    evaluated: int | None = EVALUATED,
    **settings: Unpack[RunSettings],
) -> Trial:
    """Simulate a run for a test, in this process alone. The setting ``strategy`` can also be your own class.

    Args:
        config: All settings at once instead of keyword arguments, as for ``Fedbus.start``.
        data: The users' data, as for ``Fedbus.start``. By default, the run trains on the sample data.
        model: The model to train, as for ``Fedbus.start``.
        devices: The users' devices, as for ``fedbus.simulate``, or an object of your own with the methods of ``Fleet``.
            By default, all are equal, and none drops out.
        faults: What goes wrong: results of ``lose_update``, ``slow_down``, ``go_offline`` and ``crash``.
        train: A function that trains each user, as for ``fedbus.simulate``. A simple one makes a test faster.
        starts_at: Virtual time at which the run starts.
        evaluated: Largest number of test examples on which models are evaluated, or None for all.

    Raises:
        FedbusError: A setting, the data or the model cannot be used.
        ValueError: A fault has an unknown user or round, or it did not take effect in this run.
    """
    with prepared_run(config, settings, data, model) as file:
        # Instead of files, a run file may name objects that are stored on a broker, and a simulation has no broker.
        if not isinstance(file.sources, RunSources):
            raise SimulationRefusedError("a simulation needs data and model from files", hint="replace [objects]")
        restarts: list[Restart] = []
        faulty: list[DeviceFault] = []
        for fault in faults:
            _check_names(fault, file.config)
            if isinstance(fault, Restart):
                restarts.append(fault)
            else:
                faulty.append(fault)
        fleet = open_fleet(devices, file.config.seed) if isinstance(devices, str) else devices
        options = SimulationOptions(
            workers=1,
            devices=FaultyFleet(fleet, faulty),
            starts_at=starts_at,
            keeps_updates=True,
            train=train,
            restarts=restarts,
        )
        sources = file.sources
        if evaluated is not None:
            sources = replace(sources, held_out=_some_examples(sources.evaluated_on, evaluated))
        simulated = simulate_run("trial", file.config, sources, options)
    _check_effects([*restarts, *faulty], simulated)
    return Trial(simulated, has_updates=True)


def feed(agent: OwnAgent[Any], recording: Recording | Simulation | str | os.PathLike[str]) -> list[Event]:
    """Give a recorded or simulated run to an agent of your own, and return the events that it has published.

    The agent does not see the recorded events of the one that it replaces. Its results do not change later events.

    Raises:
        AgentFunctionError: The function raised an error, which is the cause of this one. Nothing is retried.
        AgentResultError: The function returned something impossible.
        ObjectMissingError: The recording lacks the examples or the model. ``--include all`` records them.
    """
    __tracebackhide__ = True  # for pytest
    if not isinstance(agent, OwnAgent):
        raise TypeError('feed takes an agent, such as fedbus.Labeller("mine", function), and then a recording')
    if isinstance(recording, Simulation):
        recording = recording.recording
    elif not isinstance(recording, Recording):
        recording = load_recording(recording)
    try:
        return list(map(public_event, run_to_end(feed_recording(agent, recording._recorded))))
    except AgentFunctionError as error:
        # The cause has the user's frames. This error has only those of fedbus and asyncio.
        raise error.with_traceback(None) from error.__cause__


def _check_event_type(name: str) -> None:
    event_types = {event.TYPE for event in payloads()}
    if name not in event_types:
        raise ValueError(f"unknown event type {name!r}; choose from {', '.join(sorted(event_types))}")


def _check_names(fault: Fault, config: RunConfig) -> None:
    """Raise ValueError if the run cannot have the user or the round of a fault."""
    name = _FUNCTIONS[type(fault)]
    if not isinstance(fault, Restart):
        users = [user_name(index, config.users) for index in range(config.users)]
        if fault.user not in users:
            raise ValueError(f"{name}: the run has no user {fault.user!r}, but {users[0]} to {users[-1]}")
    if isinstance(fault, Restart | LostUpdate) and fault.round is not None:
        # An agent can crash in round 0, but updates begin in round 1.
        first = 0 if isinstance(fault, Restart) else 1
        if not first <= fault.round <= config.rounds:
            raise ValueError(f"{name}: the run has no round {fault.round}, but 1 to {config.rounds}")


def _check_effects(faults: Iterable[Fault], simulated: SimulatedBus) -> None:
    """Raise ValueError if a fault had no effect, because a test would then pass without testing it."""
    events = simulated.bus.log.without_envelopes()
    finished = simulated.finished
    seconds = (events[-1].time - events[0].time).total_seconds()
    for fault in faults:
        if reason := _why_no_effect(fault, events, seconds):
            end = f"the run {finished.status} after {seconds:g} s. {finished.reason}".strip()
            raise ValueError(f"{_FUNCTIONS[type(fault)]} had no effect: {reason}; {end}")


def _why_no_effect(fault: Fault, events: Sequence[Stored], seconds: float) -> str:
    """Return why a fault had no effect on a run that took this many seconds, or an empty string."""
    round_number = fault.round if isinstance(fault, Restart | LostUpdate) else None
    where = "" if round_number is None else f" in round {round_number}"
    if isinstance(fault, Restart):
        # A crash after the run's last event would test nothing.
        return "" if any(map(fault.is_due, events[:-1])) else f"{fault.after} did not occur{where}"
    tasks = (stored.event.data for stored in events if isinstance(stored.event.data, TaskAssigned))
    if not any(task.user == fault.user and round_number in (None, task.round) for task in tasks):
        return f"{fault.user} had no task{where}"
    if isinstance(fault, Offline) and fault.from_s >= seconds:
        return "the run had ended before"
    return ""


@cache
def _some_examples(folder: Path, most: int) -> Path:
    """Return a dataset with at most this many examples of another one. It is removed when the program ends."""
    dataset = load_dataset(folder)
    if len(dataset) <= most:
        return folder
    step = ceil(len(dataset) / most)
    chosen = slice(None, None, step)
    copy = Path(tempfile.mkdtemp(prefix="fedbus-testing-"))
    atexit.register(shutil.rmtree, copy, ignore_errors=True)
    write_dataset(copy, dataset.manifest, dataset.manifest.entries[chosen], dataset.examples[chosen])
    return copy


def lose_update(user: str, *, round: int | None = None) -> Fault:
    """Let the user's device drop out of its task in this round, or in every round."""
    return LostUpdate(user, round)


def slow_down(user: str, factor: float) -> Fault:
    """Let the user's device need this many times longer to train, download and upload.

    Raises:
        ValueError: The factor is not positive.
    """
    if not 0 < factor < inf:
        raise ValueError(f"a device cannot need {factor} times longer; choose a positive factor")
    return SlowDevice(user, factor)


def go_offline(user: str, from_s: float = 0.0, to_s: float = inf) -> Fault:
    """Make the user's device unavailable for a time, in seconds since the start of the run.

    An update is lost if its device goes offline before the end of the upload.

    Raises:
        ValueError: The time does not end after its start.
    """
    if not from_s < to_s:
        raise ValueError(f"a device cannot go offline from {from_s} s to {to_s} s; choose a later end")
    return Offline(user, from_s, to_s)


def crash(agent: Agent, *, after: str, round: int | None = None) -> Fault:
    """Let an agent crash after the first event of a type, and start again.

    It computes its state again from the events, as in a live run. The run should end with the same model. A strategy of
    your own that keeps hidden state can break this.

    Args:
        agent: ``dispatcher``, ``gateway`` or ``aggregator``.
        after: Type of the event, such as ``update.submitted``.
        round: Number of the event's round, if only one is meant.

    Raises:
        ValueError: The agent or the event type is unknown.
    """
    if agent not in AGENTS:
        raise ValueError(f"{agent!r} cannot crash; choose from {', '.join(AGENTS)}")
    _check_event_type(after)
    return Restart(agent, after, round)
