"""``GET /runs/<run>/rounds/<round>/users/<user>/audit``: what an attack finds in a simulated user's update.

The attack tries to reconstruct the user's examples from the update, as a curious server could.
"""

from __future__ import annotations

import asyncio

from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response

from fedbus.bus.interface import JSON_TYPE, EventBus
from fedbus.reports.privacy_audit import audit_user
from fedbus.runs.lookup import find_run

AUDIT_S = 30.0
"""Seconds that a request waits for earlier audits and for its own."""


class PrivacyAudits:
    """The endpoint. It computes one audit at a time, so the limits of ``audit_user`` bound the gateway's memory."""

    def __init__(self, bus: EventBus) -> None:
        self._bus = bus
        self._turn = asyncio.Lock()

    async def __call__(self, request: Request) -> Response:
        """Serve one request. This raises the errors of ``find_run`` and ``audit_user``."""
        path = request.path_params
        try:
            async with asyncio.timeout(AUDIT_S), self._turn:
                audit = await audit_user(self._bus, await find_run(self._bus, path["run"]), path["user"], path["round"])
        except TimeoutError:
            text = f"the audit did not end within {AUDIT_S:g} s; try again, or use fedbus audit-privacy\n"
            return PlainTextResponse(text, 503, {"Retry-After": "5"})
        return Response(audit.model_dump_json(), media_type=JSON_TYPE)
