"""Give administrators a link for each owner of photos, with the token that ``fedbus site invite`` would create."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import TypedDict

from pydantic import Field
from starlette.requests import Request
from starlette.responses import JSONResponse, Response

from fedbus.agents.core.schemas.site_limits import MAX_SITES
from fedbus.agents.gateway.driver.core_driver import CoreDriver
from fedbus.agents.gateway.transport.access import GRANT
from fedbus.agents.runtime.request_body import Body, InvalidRequestError, read_body
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.tokens import TokenRecord
from fedbus.bus.schemas.values import SiteName
from fedbus.coordinator.invitations import check_invitable, install_line, invite_sites
from fedbus.dashboard.control.invitations import check_has_tokens
from fedbus.dashboard.control.runs import RunControl
from fedbus.dashboard.forms.sites import GatewayUrl
from fedbus.runs.lookup import find_run

NOT_STORED = {"Cache-Control": "no-store"}


class OwnerLink(TypedDict):
    """The invitation of one site: the ``link`` for a browser, and the ``commands`` for Python."""

    site: str
    link: str
    commands: str


class Renewal(Body):
    """Sites of a run that get new tokens."""

    sites: list[SiteName] = Field(min_length=1, max_length=MAX_SITES)
    address: GatewayUrl


class OwnerLinks:
    """Invites sites. Its endpoint needs the role ``admin``, and a gateway with the operator's login."""

    def __init__(self, driver: CoreDriver, runs: RunControl) -> None:
        self._driver = driver
        self._runs = runs
        # Requests that overlap would not see each other's tokens, and leave a site with two.
        self._turn = asyncio.Lock()

    async def renew(self, request: Request) -> Response:
        """Return new links for sites of a run. Their earlier tokens are revoked."""
        renewal = await read_body(request, Renewal)
        started = await find_run(self._driver.bus, request.path_params["run"])
        if strangers := set(renewal.sites).difference(started.config.sites):
            raise InvalidRequestError(
                f"{min(strangers)} is not a site of {started.run}", hint="start a new run with it"
            )
        links = await self.create(renewal.sites, renewal.address, request.scope[GRANT].person, are_new=False)
        return JSONResponse({"links": links}, 201, NOT_STORED)

    async def problem_of_new(self, sites: Sequence[str]) -> str:
        """Return why these cannot be the names of new sites, or an empty text."""
        try:
            self._check(sites, await self._driver.bus.tokens.all(), are_new=True)
        except FedbusError as error:
            return error.with_hint
        return ""

    async def create(self, sites: Sequence[str], address: str, by: str, *, are_new: bool) -> list[OwnerLink]:
        """Invite sites. With ``are_new``, refuse a name that was ever invited, so that no token is revoked."""
        url = address.rstrip("/")
        wheel = await self._driver.access.versions.wheel.packed()
        install = install_line(url, wheel.info, "photos")

        async def invite(bus: Bus) -> list[OwnerLink]:
            records = await bus.tokens.all()
            self._check(sites, records, are_new=are_new)
            return [
                OwnerLink(site=new.site, link=new.link(url), commands=f"{install}\n{new.join_line(url, 'photos/')}")
                async for new in invite_sites(bus, list(dict.fromkeys(sites)), records, by=by)
            ]

        async with self._turn:
            links: list[OwnerLink] = await self._runs.as_operator(invite)
        return links

    def _check(self, sites: Sequence[str], records: Sequence[TokenRecord], *, are_new: bool) -> None:
        check_has_tokens(self._driver)
        check_invitable(sites, records)
        # Even the name of a revoked site is taken: its new token would open that site's earlier runs.
        taken = {record.site for record in records if record.site}.intersection(sites)
        if are_new and taken:
            raise InvalidRequestError(
                f"“{min(taken)}” was invited before",
                hint="choose it among the invited sites if it is listed there, or else use another name",
            )
