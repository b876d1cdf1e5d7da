"""The paths below ``/site``: a site finds its runs there, and sends its summary, its consent and its scores.

The gateway takes the site's name from its token. The checks ask the broker, because another gateway may be ahead.
"""

from __future__ import annotations

import asyncio
import hashlib
from collections import Counter
from typing import TypeVar

from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import JSONResponse, PlainTextResponse, Response

from fedbus.agents.core.client_protocol.vocabulary import REVISION
from fedbus.agents.core.learning.score_sums import fits_classes
from fedbus.agents.core.schemas.events import (
    MAX_JOINS,
    ModelPublished,
    RunFinished,
    RunStarted,
    SiteEvaluation,
    UserEvaluated,
    UserJoined,
)
from fedbus.agents.core.schemas.protection import MAX_LISTED_RUNS
from fedbus.agents.core.schemas.real_users import MAX_SITE_BYTES, SiteRuns, SiteStatus
from fedbus.agents.gateway.access import GRANT
from fedbus.agents.gateway.core_driver import CoreDriver
from fedbus.agents.gateway.helpers import error_response, when_changed
from fedbus.agents.gateway.request_body import Handler, InvalidRequestError, read_body, read_bytes
from fedbus.agents.gateway.revisions import has_first_revision
from fedbus.agents.gateway.site_presence import SitePresence
from fedbus.agents.runtime.pooling import scored_classes
from fedbus.bus.errors import FedbusError
from fedbus.bus.interface import JSON_TYPE, reference_to
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import event_subject, filter_of

MAX_POSTS = 2
"""Most messages of one site that the gateway reads at a time. This bounds the memory that a site can take."""
MAX_SUMMARIES = 200
"""Most summaries of one site that a gateway process stores."""
P = TypeVar("P", bound=Payload)


class SitePaths:
    """The endpoints. ``stop`` ends the requests that wait for a change."""

    def __init__(self, driver: CoreDriver, presence: SitePresence, stop: asyncio.Event) -> None:
        self._driver, self._bus, self._presence, self._stop = driver, driver.bus, presence, stop
        self._posts, self._summaries = Counter[str](), Counter[str]()

    def served(self, handler: Handler) -> Handler:
        """Wrap a handler so that it serves only sites, and reports errors with their code."""

        async def handled(request: Request) -> Response:
            if (site := request.scope[GRANT].site) is None:
                # A gateway without tokens lets everybody in, until it has read the first invitation.
                return PlainTextResponse("this gateway has invited no site [role]\n", 403)
            is_post = request.method == "POST"
            if is_post and self._posts[site] >= MAX_POSTS:
                return PlainTextResponse(f"a site sends {MAX_POSTS} messages at a time\n", 429, {"Retry-After": "1"})
            self._posts[site] += is_post
            try:
                return await handler(request)
            except FedbusError as error:
                return error_response(error)
            finally:
                self._posts[site] -= is_post

        return handled

    async def states(self, _: Request) -> Response:
        """Return the invited sites, for the operator."""
        return JSONResponse([each.model_dump(mode="json", exclude={"summary"}) for each in self._presence.states()])

    async def runs(self, request: Request) -> Response:
        """Return the open runs that name the site. Wait while the digest of the response is that of ``?known=``."""
        site = request.scope[GRANT].site

        def listed() -> SiteRuns:
            summary, runs = self._presence.summaries.get(site), self._driver.runs.with_site(site)
            digest = summary.sha256 if summary else None
            status = self._presence.status_of(site)
            return SiteRuns(site=site, runs=runs[:MAX_LISTED_RUNS], summary=digest, status=status, revision=REVISION)

        return await when_changed(request, listed, self._driver, self._stop)

    async def summary(self, request: Request) -> Response:
        """Store the summary of the site's data. ``fedbus site schema`` checks its content."""
        site, content = request.scope[GRANT].site, await read_bytes(request, JSON_TYPE, MAX_SITE_BYTES)
        known = self._presence.summaries.get(site)
        if known is None or known.sha256 != hashlib.sha256(content).hexdigest():
            if self._summaries[site] >= MAX_SUMMARIES:
                raise InvalidRequestError(f"a site sends {MAX_SUMMARIES} summaries at most, until the gateway restarts")
            self._summaries[site] += 1
            self._presence.summaries[site] = await self._bus.objects.put(content, media_type=JSON_TYPE)
        return PlainTextResponse("stored\n", 201)

    async def status(self, request: Request) -> Response:
        """Keep what the site says about itself."""
        self._presence.statuses[request.scope[GRANT].site] = await read_body(request, SiteStatus)
        return PlainTextResponse("stored\n", 201)

    async def joined(self, request: Request) -> Response:
        """Publish a site's answer to a run. If its version cannot take part, tell both it and the coordinator."""
        joined = await read_body(request, UserJoined)
        started = await self._open_run(request, joined)
        if not (started.config.has_class_sums and has_first_revision(request.scope)):
            return await self._publish_answer(joined)
        response = await self._publish_answer(UserJoined(run=joined.run, user=joined.user, problem="outdated"))
        if joined.problem is None:
            # The site logs this, and then reports a problem. It would end if that report were refused too.
            raise InvalidRequestError("this run needs class sums: upgrade fedbus at this site, and start it again")
        return response

    async def _publish_answer(self, joined: UserJoined) -> Response:
        """Publish ``user.joined`` with the next ``attempt``, unless the site's latest one says the same."""
        if (latest := await self._newest(UserJoined, run=joined.run, user=joined.user)) is None:
            attempt = 1
        elif (
            attempt := latest.attempt + (joined.model_copy(update={"attempt": latest.attempt}) != latest)
        ) > MAX_JOINS:
            raise InvalidRequestError(f"a site changes its answer to a run at most {MAX_JOINS} times")
        return await self._publish(joined.model_copy(update={"attempt": attempt}))

    async def evaluation(self, request: Request) -> Response:
        """Store the sums of a published model, and publish ``user.evaluated``. A site must not skip a round."""
        message = await read_body(request, SiteEvaluation, MAX_SITE_BYTES)
        event, sums = message.event, message.sums
        started = await self._open_run(request, event)
        model, run, number = started.base_model, event.run, event.round
        if number:
            published = await self._newest(ModelPublished, run=run, round=str(number))
            if not (published and await self._newest(UserEvaluated, run=run, round=str(number - 1), user=event.user)):
                raise InvalidRequestError(f"round {number} has no model, or the site has skipped the one before")
            model = published.model
        if event.model != model.sha256:
            raise InvalidRequestError(f"round {number} has another model")
        if sums is not None:
            dataset = await self._driver.documents.dataset_of(run)
            if not fits_classes(sums, scored_classes(started.config.kind, dataset.classes if dataset else ())):
                raise InvalidRequestError("the sums have a class that the run lacks")
            content = sums.model_dump_json().encode()
            ref = reference_to(hashlib.sha256(content).hexdigest(), len(content), JSON_TYPE)
            event = event.model_copy(update={"sums": ref})
            # A second answer for the round must not fill the object store.
            if await self._bus.find(event_subject(event)) is None:
                await self._bus.objects.put(content, media_type=JSON_TYPE)
        return await self._publish(event)

    async def _newest(self, kind: type[P], **tokens: str) -> P | None:
        stored = await self._bus.newest(filter_of(kind, **tokens))
        return stored.event.data if stored and isinstance(stored.event.data, kind) else None

    async def _open_run(self, request: Request, message: UserJoined | UserEvaluated) -> RunStarted:
        if message.user != (site := request.scope[GRANT].site):
            raise InvalidRequestError(f"this token belongs to the site {site}")
        started = await self._newest(RunStarted, run=message.run)
        if started is None or site not in started.config.sites:
            raise InvalidRequestError(f"there is no run {message.run} with the site {site}")
        if await self._newest(RunFinished, run=message.run):
            raise HTTPException(410, f"the run {message.run} is over")
        return started

    async def _publish(self, message: UserJoined | UserEvaluated) -> Response:
        return PlainTextResponse("published\n", 201 if (await self._bus.publish(message)).created else 200)
