"""What the events of federated learning share: the roles of their publishers, and the tokens of their subjects."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from fedbus.bus.schemas.payload import Payload, Token, declare_rules, new_role
from fedbus.bus.schemas.values import Name, RoundNumber

LABELLER, DISPATCHER, AGGREGATOR, EVALUATOR = map(new_role, ("labeller", "dispatcher", "aggregator", "evaluator"))
# Declared here, so that no process can read these events without their rules.
declare_rules("fedbus.agents.runtime.foreign_events:RunRules")
RunToken = Annotated[Name, Token("name of the run")]
RoundToken = Annotated[RoundNumber, Token("number of the round; 0 is the base model alone")]
UserToken = Annotated[Name, Token("name of the user")]
HelperToken = Annotated[Name, Token("name of the helper")]


class RoundPayload(Payload):
    """A payload about one round."""

    round: RoundToken = Field(description="number of the round, from 1; 0 stands for the base model")

    @property
    def trace(self) -> str:
        """Name of the OpenTelemetry trace. Each round has its own."""
        return f"{self.run}.{self.round}"


class UserPayload(RoundPayload):
    """A payload about one user's task in one round."""

    user: UserToken = Field(description="name of the user whose examples the task trains on")
