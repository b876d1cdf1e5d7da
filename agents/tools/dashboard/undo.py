"""Let administrators undo what a run has learned from visitors.

A visitor of a public web page can teach wrong *answers*, which are labelled examples. Any run can go back to an earlier
model. One that solves its model from class sums can also subtract single rounds or visitors.
"""

from __future__ import annotations

from pydantic import Field
from starlette.requests import Request
from starlette.responses import JSONResponse, Response

from fedbus.agents.core.views.best import name_of
from fedbus.agents.gateway.access import GRANT
from fedbus.agents.gateway.request_body import Body, read_body
from fedbus.agents.runtime.run_control.undo import go_back, take_out
from fedbus.agents.tools.dashboard.run_control import RunControl
from fedbus.bus.schemas.values import Name


class ChosenModel(Body):
    """The round to go back to; 0 for the base model."""

    round: int = Field(ge=0)


class ChosenParts(Body):
    """The rounds and visitors whose answers to take out."""

    rounds: tuple[int, ...] = ()
    visitors: tuple[Name, ...] = ()


class Undo:
    """The HTTP endpoints. They need the role ``admin``."""

    def __init__(self, runs: RunControl) -> None:
        self._runs = runs

    async def go_back(self, request: Request) -> Response:
        """Give pages the model of a round, and continue from it."""
        run = request.path_params["run"]
        person = request.scope[GRANT].person
        chosen = await read_body(request, ChosenModel)
        await self._runs.as_operator(lambda bus: go_back(bus, run, chosen.round, by=person))
        return JSONResponse({"said": f"{run} goes back to {name_of(chosen.round)}."}, 201)

    async def take_out(self, request: Request) -> Response:
        """Take the answers of rounds or visitors out of a run's class sums."""
        run = request.path_params["run"]
        person = request.scope[GRANT].person
        parts = await read_body(request, ChosenParts)
        sentence = await self._runs.as_operator(
            lambda bus: take_out(bus, run, rounds=parts.rounds, visitors=parts.visitors, by=person)
        )
        return JSONResponse({"said": f"{sentence[0].upper()}{sentence[1:]}."}, 201)
