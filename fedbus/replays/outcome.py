"""The result of a replay: every difference from the recording."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from typing import Literal, get_args

from fedbus.agents.core.rounds.aggregation import MakeModel
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload

Role = Literal["labeller", "dispatcher", "gateway", "aggregator", "evaluator", "helper"]
ROLES: tuple[Role, ...] = get_args(Role)
"""The agents that can be replayed."""
EventOrReason = Payload | MakeModel | str | None
"""The outcome of repeating the decision behind a recorded event:

- ``Payload``: the event that the agent should have published.
- ``MakeModel``: the aggregator should have made the round's model instead.
- ``str``: the reason why the agent should have published nothing.
- None: the agent should have published nothing, and no reason is known.
"""


@dataclass(frozen=True)
class Difference:
    """A difference between replay and recording.

    Attributes:
        sequence: sequence of the recorded event.
        role: the agent that published it.
        what: the part of the event that differs, for a message.
        recorded: the recorded value.
        replayed: the value according to the replay.
    """

    sequence: int
    role: Role
    what: str
    recorded: str
    replayed: str

    def __str__(self) -> str:
        return f"event {self.sequence}, {self.role}: {self.what}: recorded {self.recorded}, replayed {self.replayed}"


@dataclass
class Replay:
    """The result of replaying one run.

    Attributes:
        run: the run's name.
        models: SHA-256 of each round's model according to the replay.
        differences: all differences from the recording, in stream order.
        checked: number of replayed events by agent.
        privacy: with secure aggregation, sentences on the recomputed ε and on what a replay cannot check.
        first_round: the first round whose objects the run keeps. Of earlier ones, only the events are checked.
        own_agents: the names of the own agents that replaced built-in ones. A replay does not run their code.
        warnings: those of the recorded result of a fit or a study. An identical replay does not dispel them.
    """

    run: str
    models: dict[int, str] = field(default_factory=dict)
    differences: list[Difference] = field(default_factory=list)
    checked: Counter[Role] = field(default_factory=Counter)
    privacy: str = ""
    first_round: int = 1
    own_agents: dict[Role, str] = field(default_factory=dict)
    warnings: tuple[str, ...] = ()

    @property
    def final_model(self) -> str | None:
        """SHA-256 of the last round's model according to the replay."""
        return self.models[max(self.models)] if self.models else None

    def differ(self, sequence: int, role: Role, what: str, recorded: object, replayed: object) -> None:
        """Add a difference."""
        self.differences.append(Difference(sequence, role, what, _one_line(recorded), _one_line(replayed)))

    def compare(self, sequence: int, role: Role, what: str, recorded: object, replayed: object) -> None:
        """Add a difference if the two values are not equal."""
        if recorded != replayed:
            self.differ(sequence, role, what, recorded, replayed)

    def expect(self, stored: Stored, role: Role, what: str, replayed: object) -> None:
        """Count a replayed event, and add a difference if it is not the recorded one."""
        self.checked[role] += 1
        self.compare(stored.sequence, role, what, stored.event.data, replayed)


def _one_line(value: object) -> str:
    """Format a recorded or replayed value as one line."""
    if isinstance(value, Payload):
        return f"{value.TYPE} {value.model_dump_json(exclude={'run', 'round'})}"
    return "nothing" if value is None else str(value)
