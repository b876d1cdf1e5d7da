"""Refuse the sites and helpers of an earlier revision, before they learn of any run.

A site applies the rules that protect its data and its results itself, so the gateway cannot make up for earlier ones.
"""

from __future__ import annotations

from starlette.requests import Request

from fedbus.agents.core.client_protocol.vocabulary import REVISION
from fedbus.agents.gateway.transport.access import GRANT
from fedbus.agents.gateway.transport.request_body import InvalidRequestError


def check_revision(request: Request) -> None:
    """Raise InvalidRequestError unless the request states this ``revision``, or a later one."""
    stated = request.query_params.get("revision", "")
    if stated.isdecimal() and float(stated) >= REVISION:
        return
    party = "site" if request.scope[GRANT].site else "helper"
    raise InvalidRequestError(
        f"this {party} must upgrade fedbus to its coordinator's version. Its token and its folder stay valid: "
        "see docs/sites/join.md#upgrade"
    )
