"""Let administrators undo what a run has learned from visitors."""

from __future__ import annotations

from pydantic import Field
from starlette.requests import Request
from starlette.responses import JSONResponse, Response

from fedbus.agents.core.views.best import name_of
from fedbus.agents.gateway.transport.access import GRANT
from fedbus.agents.runtime.request_body import Body, read_body
from fedbus.bus.schemas.values import Name
from fedbus.dashboard.control.runs import RunControl
from fedbus.runs.undo import go_back, take_out


class ChosenModel(Body):
    """The round to go back to; 0 for the base model."""

    round: int = Field(ge=0)


class ChosenParts(Body):
    """The rounds and visitors whose answers to take out."""

    rounds: tuple[int, ...] = ()
    visitors: tuple[Name, ...] = ()


class Undo:
    """The HTTP endpoints, whose routes demand the role ``admin``.

    They publish with the operator's login, in the name of the person whose token made the request (``scope[GRANT]``).
    """

    def __init__(self, runs: RunControl) -> None:
        self._runs = runs

    async def go_back(self, request: Request) -> Response:
        """Make the website use the model of an earlier round, and continue the training from it."""
        run = request.path_params["run"]
        person = request.scope[GRANT].person
        chosen = await read_body(request, ChosenModel)
        await self._runs.as_operator(lambda bus: go_back(bus, run, chosen.round, by=person))
        return JSONResponse({"said": f"{run} went back to {name_of(chosen.round)}."}, 201)

    async def take_out(self, request: Request) -> Response:
        """Take the answers of rounds or visitors out of a run's class sums."""
        run = request.path_params["run"]
        person = request.scope[GRANT].person
        parts = await read_body(request, ChosenParts)
        sentence = await self._runs.as_operator(
            lambda bus: take_out(bus, run, rounds=parts.rounds, visitors=parts.visitors, by=person)
        )
        return JSONResponse({"said": f"{sentence[0].upper()}{sentence[1:]}."}, 201)
