"""``GET /runs/<run>/truth``: the true classes by which the dashboard marks labels that are wrong on purpose."""

from __future__ import annotations

from starlette.requests import Request
from starlette.responses import Response

from fedbus.bus.interface import JSON_TYPE, EventBus
from fedbus.runs.lookup import find_run
from fedbus.runs.truth import read_truth


async def serve_truth(bus: EventBus, request: Request) -> Response:
    """Serve one request. This raises the errors of ``find_run``."""
    started = await find_run(bus, request.path_params["run"])
    return Response(await read_truth(bus, started), media_type=JSON_TYPE)
