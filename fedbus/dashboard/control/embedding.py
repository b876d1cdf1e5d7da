"""Give administrators the two lines of HTML that embed a run in their website, with a token for its origin.

With these lines, the website's visitors use the run's model, and can consent to train it in their browsers. Anybody can
read the token in the page's source, so the token gives access to only this run.
"""

from __future__ import annotations

import re
from urllib.parse import urlsplit

from pydantic import Field
from starlette.requests import Request
from starlette.responses import JSONResponse, Response

from fedbus.agents.gateway.driver.core_driver import CoreDriver
from fedbus.agents.gateway.origins import page_origin
from fedbus.agents.gateway.transport.access import GRANT
from fedbus.agents.runtime.network import is_loopback
from fedbus.agents.runtime.request_body import Body, InvalidRequestError, read_body
from fedbus.bus.schemas.tokens import TokenLimits, new_token
from fedbus.coordinator.accountability import store_token
from fedbus.dashboard.control.invitations import check_has_tokens
from fedbus.dashboard.control.runs import RunControl
from fedbus.runs.lookup import find_run
from fedbus.visitors.embed_code import PAGE_CLIENTS, embed_code

MAX_OWNER = 60
"""Characters of the name of the website's owner, which is part of a short consent."""
MAX_ADDRESS = 2_000
_POLICY = re.compile(r"(https?://|/)\S+", re.IGNORECASE)


class EmbeddingPage(Body):
    """A page of another website.

    Attributes:
        owner: the website's owner, whom the consent names.
        policy: address of the website's privacy policy, if there is one.
        gateway: the URL at which the administrator sees the dashboard.
        is_trial: the page is for a new run of the dashboard's form, which has no defence against hostile visitors.
    """

    address: str = Field(max_length=MAX_ADDRESS)
    owner: str
    policy: str = Field(default="", max_length=MAX_ADDRESS)
    gateway: str = Field(max_length=MAX_ADDRESS, pattern=r"^https?://\S+$")
    is_trial: bool = False

    def problems(self) -> dict[str, str]:
        """Return what to correct, by the name of the field."""
        problems = {}
        for field, address in {"address": self.address, "gateway": self.gateway}.items():
            try:
                page_origin(address)
            except ValueError as error:
                problems[field] = str(error) if address.strip() else "enter an address such as https://shop.example"
        if self.is_trial and "address" not in problems and not self._is_local():
            problems["address"] = (
                "one visitor of a public page could ruin this run; enter localhost:8000 to try it, or run this form's "
                "command with --trusted and a few right examples of each class"
            )
        if not 0 < len(self.owner.strip()) <= MAX_OWNER:
            problems["owner"] = f"enter the name that visitors know you by, in at most {MAX_OWNER} characters"
        if self.policy.strip() and not _POLICY.fullmatch(self.policy.strip()):
            problems["policy"] = "write it like https://shop.example/privacy, or /privacy"
        return problems

    def _is_local(self) -> bool:
        return is_loopback(urlsplit(page_origin(self.address)).hostname or "")

    def warning(self) -> str:
        """Return why the page's visitors cannot reach the gateway at this URL, or an empty text."""
        page = urlsplit(page_origin(self.address))
        gateway = urlsplit(self.gateway)
        remedy = "Serve fedbus at a public https address (docs/operate/deployment.md), and put that into both lines."
        if is_loopback(gateway.hostname or ""):
            return "" if self._is_local() else f"Only this machine can reach {gateway.netloc}. {remedy}"
        if (page.scheme, gateway.scheme) == ("https", "http"):
            return f"Browsers do not let an https page load from http://{gateway.netloc}. {remedy}"
        return ""


class Embedding:
    """The HTTP endpoints. They need the role ``admin``, and a gateway with the operator's login."""

    def __init__(self, driver: CoreDriver, runs: RunControl) -> None:
        self._driver = driver
        self._runs = runs

    async def check(self, request: Request) -> Response:
        """Return the problems of a page's fields."""
        page = await self._read(request)
        return JSONResponse({"problems": page.problems()})

    async def create(self, request: Request) -> Response:
        """Create a token for one run and one origin, and return the HTML with it."""
        page = await self._read(request)
        for field, problem in page.problems().items():
            raise InvalidRequestError(f"{field}: {problem}")
        started = await find_run(self._driver.bus, request.path_params["run"])
        if not started.config.population.takes_places:
            raise InvalidRequestError(
                f"{started.run} has no visitors, and a public token could reveal its examples",
                hint=f"if you want that: fedbus token create --role train --run {started.run} --origin ADDRESS",
            )
        origin = page_origin(page.address)
        limits = TokenLimits(clients=PAGE_CLIENTS)
        token, record = new_token("train", run=started.run, origins=(origin,), note="from the dashboard", limits=limits)
        await self._runs.as_operator(lambda bus: store_token(bus, record, request.scope[GRANT].person))
        # Let this gateway accept cross-origin requests from the page at once.
        self._driver.access.origins.learn(record)
        owner = page.owner.strip()
        policy = page.policy.strip()
        lines = embed_code(page.gateway, token, owner=owner, policy=policy)
        # The preview is shown in the dashboard, where a relative link would lead to the wrong host.
        absolute_policy = origin + policy if policy.startswith("/") else policy
        embedded = {
            "html": "\n".join(lines),
            "link": f"{page.gateway}#/train?token={token}",
            "preview": {"token": token, "owner": owner, "policy": absolute_policy},
            "origin": origin,
            "token_id": record.id,
            "clients": PAGE_CLIENTS,
            "warning": page.warning(),
        }
        return JSONResponse(embedded, 201)

    async def _read(self, request: Request) -> EmbeddingPage:
        """Parse the request's body. Refuse it if the gateway is open, which means that it requires no tokens yet."""
        page = await read_body(request, EmbeddingPage)
        check_has_tokens(self._driver)
        return page
