"""The paths below ``/site``, through which a site takes part in runs.

A site lists its runs there. It sends a summary of its data, its consent to each run, and its scores of each model as
sums over its examples. If it labels its own photos, it can request a round. Its tasks and updates go through the
WebSocket. In events, a site is a ``user``.

The gateway takes the site's name from its token. The checks read events from the broker and not from memory, because
the site may have learnt of them through a gateway that has read further.
"""

from __future__ import annotations

import asyncio
import hashlib
from collections import Counter
from datetime import UTC, datetime

from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import JSONResponse, PlainTextResponse, Response

from fedbus.agents.core.client_protocol.owner_attendance import OwnerAttendance
from fedbus.agents.core.client_protocol.site_requests import NoRoundError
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
from fedbus.agents.core.schemas.real_users import MAX_SITE_BYTES, RoundWish, SiteRuns, SiteStatus
from fedbus.agents.gateway.driver.core_driver import CoreDriver
from fedbus.agents.gateway.routes.party_responses import error_response
from fedbus.agents.gateway.routes.run_polling import when_changed
from fedbus.agents.gateway.routes.site_presence import SitePresence
from fedbus.agents.gateway.transport.access import GRANT
from fedbus.agents.runtime.pooling import scored_classes
from fedbus.agents.runtime.request_body import Handler, InvalidRequestError, read_body, read_bytes
from fedbus.bus.errors import ConflictingEventError, FedbusError
from fedbus.bus.interface import JSON_TYPE, newest_data, reference_to
from fedbus.bus.schemas.buckets import SITE_RESULTS, UPDATES
from fedbus.bus.schemas.invitations import invited_sites
from fedbus.bus.schemas.subjects import event_subject
from fedbus.bus.schemas.values import Ref

MAX_POSTS = 2
"""Most messages of one site that the gateway reads at a time. This bounds the memory that a site can take."""
MAX_SUMMARIES = 200
"""Most summaries of one site that a gateway process stores."""


class SitePaths:
    """The endpoints. ``stop`` ends the requests that wait for a change."""

    def __init__(self, driver: CoreDriver, presence: SitePresence, stop: asyncio.Event) -> None:
        self._driver = driver
        self._bus = driver.bus
        self._presence = presence
        self._stop = stop
        self._posts = Counter[str]()
        self._summaries = Counter[str]()

    def served(self, handler: Handler) -> Handler:
        """Wrap a handler so that it serves only sites, and reports errors with their code."""

        async def handled(request: Request) -> Response:
            if (site := request.scope[GRANT].site) is None:
                # Such a request gets here only while the gateway requires no tokens, before the first site is invited.
                return PlainTextResponse("this gateway has invited no site [role]\n", 403)
            is_post = request.method == "POST"
            if is_post and self._posts[site] >= MAX_POSTS:
                return PlainTextResponse(f"a site sends {MAX_POSTS} messages at a time\n", 429, {"Retry-After": "1"})
            if is_post:
                self._posts[site] += 1
            try:
                return await handler(request)
            except FedbusError as error:
                return error_response(error)
            finally:
                if is_post:
                    self._posts[site] -= 1

        return handled

    async def states(self, _: Request) -> Response:
        """Return the invited sites, for the operator."""
        return JSONResponse([state.model_dump(mode="json", exclude={"summary"}) for state in self._presence.states()])

    async def runs(self, request: Request) -> Response:
        """Return the open runs that name the site, as a long poll."""
        site = request.scope[GRANT].site

        def listed() -> SiteRuns:
            summary = self._presence.summaries.get(site)
            runs = self._driver.runs.with_site(site)
            digest = summary.sha256 if summary else None
            status = self._presence.status_of(site)
            return SiteRuns(site=site, runs=runs[:MAX_LISTED_RUNS], summary=digest, status=status)

        return await when_changed(request, listed, self._driver, self._stop)

    async def summary(self, request: Request) -> Response:
        """Store the summary of the site's data. ``fedbus site schema`` checks its content."""
        site = request.scope[GRANT].site
        content = await read_bytes(request, JSON_TYPE, MAX_SITE_BYTES)
        previous = self._presence.summaries.get(site)
        if previous is None or previous.sha256 != hashlib.sha256(content).hexdigest():
            if self._summaries[site] >= MAX_SUMMARIES:
                raise InvalidRequestError(f"a site sends {MAX_SUMMARIES} summaries at most, until the gateway restarts")
            self._summaries[site] += 1
            self._presence.summaries[site] = await self._bus.objects.put(content, media_type=JSON_TYPE, bucket=UPDATES)
        return PlainTextResponse("stored\n", 201)

    async def status(self, request: Request) -> Response:
        """Keep the site's status in memory: its privacy budget, and why it withholds its summary, if it does."""
        self._presence.statuses[request.scope[GRANT].site] = await read_body(request, SiteStatus)
        return PlainTextResponse("stored\n", 201)

    async def joined(self, request: Request) -> Response:
        """Publish a site's join: its consent, or the ``problem`` that keeps it from taking part.

        Its ``attempt`` numbers the site's joins, and a repeated one keeps its number.
        """
        joined = await read_body(request, UserJoined)
        await self._open_run(request, joined)
        latest = await newest_data(self._bus, UserJoined, run=joined.run, user=joined.user)
        if latest is None:
            attempt = 1
        else:
            is_repeated = joined.model_copy(update={"attempt": latest.attempt}) == latest
            attempt = latest.attempt if is_repeated else latest.attempt + 1
        if attempt > MAX_JOINS:
            raise InvalidRequestError(f"a site changes its answer to a run at most {MAX_JOINS} times")
        return await self._publish(joined.model_copy(update={"attempt": attempt}))

    async def round(self, request: Request) -> Response:
        """Request the next round for a site that has new sums. See ``site_requests`` for the rules."""
        site = request.scope[GRANT].site
        run = (await read_body(request, RoundWish)).run
        try:
            # The site's join, or the end of the last round, may have come through another gateway.
            await self._driver.catch_up()
            invited = invited_sites(await self._bus.tokens.all(), datetime.now(UTC))
        except TimeoutError:
            return PlainTextResponse("the gateway is still reading the runs\n", 503, {"Retry-After": "1"})
        await self._open_run_of(site, run)
        attendance = self._driver.runs.attendance.get(run)
        if not isinstance(attendance, OwnerAttendance):
            raise InvalidRequestError("a site can request a round only if the sites label their own photos")
        if attendance.problems.get(site, "undecided") is not None:
            raise InvalidRequestError("a site can request a round only after it has approved and joined the run")
        try:
            started = attendance.request(site, invited)
            published = await self._bus.publish(started)
        except NoRoundError as refusal:
            return PlainTextResponse(f"{refusal} [round_refused]\n", 409 if refusal.obstacle == "open" else 429)
        except ConflictingEventError:
            published = None
        if published is None or not published.created:
            return PlainTextResponse("a round has just begun; try again when it has ended [round_refused]\n", 409)
        return JSONResponse({"round": started.round}, 202)

    async def evaluation(self, request: Request) -> Response:
        """Store the sums of a published model, and publish ``user.evaluated``."""
        message = await read_body(request, SiteEvaluation, MAX_SITE_BYTES)
        event = message.event
        sums = message.sums
        started = await self._open_run(request, event)
        model = await self._model_to_evaluate(started, event)
        if event.model != model.sha256:
            raise InvalidRequestError(f"round {event.round} has another model")
        of_other_kind = sums if started.config.teaches_sites else event.side_by_side
        if of_other_kind is not None:
            raise InvalidRequestError("the run takes another kind of scores")
        if sums is not None:
            dataset = await self._driver.documents.dataset_of(event.run)
            classes = dataset.classes if dataset else ()
            if not fits_classes(sums, scored_classes(started.config.kind, classes)):
                raise InvalidRequestError("the sums have a class that the run lacks")
            content = sums.model_dump_json().encode()
            ref = reference_to(hashlib.sha256(content).hexdigest(), len(content), JSON_TYPE, SITE_RESULTS)
            event = event.model_copy(update={"sums": ref})
            # Only a round's first evaluation is stored. Otherwise a site could fill the store with ever new sums.
            if await self._bus.find(event_subject(event)) is None:
                await self._bus.objects.put(content, media_type=JSON_TYPE, bucket=ref.bucket)
        return await self._publish(event)

    async def _model_to_evaluate(self, started: RunStarted, event: UserEvaluated) -> Ref:
        """Return the model of the event's round. Raises InvalidRequestError if the site may not evaluate it yet."""
        if event.round == 0:
            return started.base_model
        published = await newest_data(self._bus, ModelPublished, run=event.run, round=event.round)
        if published is not None:
            if started.config.rounds_on_request:
                # An owner can miss hundreds of rounds, and a dropped round has no model.
                return published.model
            previous = await newest_data(
                self._bus, UserEvaluated, run=event.run, round=event.round - 1, user=event.user
            )
            if previous is not None:
                return published.model
        raise InvalidRequestError(f"round {event.round} has no model, or the site has skipped the one before")

    async def _open_run(self, request: Request, message: UserJoined | UserEvaluated) -> RunStarted:
        """Return the start of the message's run, if that run is open and includes the site that sent the message."""
        site = request.scope[GRANT].site
        if message.user != site:
            raise InvalidRequestError(f"this token belongs to the site {site}")
        return await self._open_run_of(site, message.run)

    async def _open_run_of(self, site: str, run: str) -> RunStarted:
        started = await newest_data(self._bus, RunStarted, run=run)
        if started is None or site not in started.config.sites:
            raise InvalidRequestError(f"there is no run {run} with the site {site}")
        if await newest_data(self._bus, RunFinished, run=run):
            raise HTTPException(410, f"the run {run} is over")
        return started

    async def _publish(self, message: UserJoined | UserEvaluated) -> Response:
        published = await self._bus.publish(message)
        return PlainTextResponse("published\n", 201 if published.created else 200)
