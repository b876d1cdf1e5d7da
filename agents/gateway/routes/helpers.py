"""The paths below ``/helpers/NAME``, through which a helper takes part in protected runs.

The gateway publishes each of a helper's messages as an event. An event is written once, so a repeated message changes
nothing, and one with other content gets the status 409. The gateway validates messages against the broker and not
against its own state, because the helper may have learned of an event from another gateway that has read further.
"""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Mapping

from pydantic import ValidationError
from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response

from fedbus.agents.core.client_protocol.grants import AccessRefusedError, Grant
from fedbus.agents.core.learning.encodings import encoded_size
from fedbus.agents.core.rounds.helper_rules import check_joined
from fedbus.agents.core.rounds.run_protection import protection_of
from fedbus.agents.core.schemas.events import (
    HelperJoined,
    MasksSummed,
    RoundClosed,
    RoundPlanned,
    RunFinished,
    RunStarted,
    SealsChecked,
)
from fedbus.agents.core.schemas.protection import MAX_LISTED_RUNS, HelpedRuns
from fedbus.agents.core.schemas.protocol_version import VERSION_PARAMETER
from fedbus.agents.core.schemas.storage import bucket_of_updates
from fedbus.agents.gateway.driver.core_driver import CoreDriver
from fedbus.agents.gateway.routes.party_responses import HelperMessageError, error_response
from fedbus.agents.gateway.routes.run_polling import when_changed
from fedbus.agents.gateway.transport.access import GRANT, refusal
from fedbus.agents.runtime.request_body import Handler, read_bytes
from fedbus.bus.errors import ConflictingEventError, FedbusError
from fedbus.bus.interface import DEFAULT_TYPE, JSON_TYPE, find_data, reference_to
from fedbus.bus.process.crash_points import crash_point
from fedbus.bus.schemas.envelope import MAX_EVENT_BYTES, Event
from fedbus.bus.schemas.problems import describe_error
from fedbus.bus.schemas.subjects import event_subject, filter_of


def for_helper(handler: Handler) -> Handler:
    """Wrap a handler so that it serves only the helper in the path, and reports errors with their code."""

    async def handled(request: Request) -> Response:
        grant: Grant = request.scope[GRANT]
        if grant.helper not in (None, request.path_params["helper"]):
            return refusal(AccessRefusedError("role", f"this token belongs to the helper {grant.helper}"))
        try:
            return await handler(request)
        except FedbusError as error:
            return error_response(error)

    return handled


class HelperPaths:
    """The endpoints. ``stop`` ends the requests that wait for a change."""

    def __init__(self, driver: CoreDriver, stop: asyncio.Event) -> None:
        self._driver = driver
        self._bus = driver.bus
        self._stop = stop

    async def runs(self, request: Request) -> Response:
        """Return the open runs that name the helper. Wait for a change if ``?known=`` is the SHA-256 of that list."""
        name = request.path_params["helper"]

        def listed() -> HelpedRuns:
            return HelpedRuns(runs=self._driver.runs.with_helper(name)[:MAX_LISTED_RUNS])

        return await when_changed(request, listed, self._driver, self._stop)

    async def statement(self, request: Request) -> Response:
        """Publish ``helper.joined``, if the helper's signed statement matches the run's privacy settings."""
        joined = await _message(request, HelperJoined)
        check_joined(await self._open_run(joined.run, joined.helper), joined)
        return await self._publish(joined, None)

    async def check(self, request: Request) -> Response:
        """Publish ``seals.checked`` for a closed round."""
        checked = await _message(request, SealsChecked)
        await self._open_run(checked.run, checked.helper)
        return await self._publish(checked, await self._closing(checked))

    async def sum(self, request: Request) -> Response:
        """Store the sum of a closed round's masks, and publish ``masks.summed``."""
        # The size of the body follows from the run, so the query is checked first, with a placeholder for the sum.
        empty = reference_to("0" * 64, 0, DEFAULT_TYPE)
        query = {name: value for name, value in request.query_params.items() if name != VERSION_PARAMETER}
        summed = _validated({**query, "helper": request.path_params["helper"], "sum": empty})
        started = await self._open_run(summed.run, summed.helper)
        closing = await self._closing(summed)
        size = encoded_size(started.config.encoding, await self._values(started, summed.round))
        total = await read_bytes(request, DEFAULT_TYPE, size)
        if len(total) != size:
            raise HelperMessageError(f"a sum of this run has {size} bytes, not {len(total)}")
        digest = (await asyncio.to_thread(hashlib.sha256, total)).hexdigest()
        bucket = bucket_of_updates(started.config)
        summed = summed.model_copy(update={"sum": reference_to(digest, size, DEFAULT_TYPE, bucket)})
        # A second sum for the round must not fill the object store.
        if await self._bus.find(event_subject(summed)) is None:
            await self._bus.objects.put(total, sha256=digest, bucket=bucket)
            crash_point("gateway.sum_put")
        return await self._publish(summed, closing)

    async def _open_run(self, run: str, helper: str) -> RunStarted:
        started = await find_data(self._bus, RunStarted, run=run)
        if started is None or helper not in protection_of(started.config).helpers:
            raise HelperMessageError(f"there is no run {run} with the helper {helper}")
        if await self._bus.find(filter_of(RunFinished, run=run)) is not None:
            raise HelperMessageError(f"the run {run} is over")
        return started

    async def _values(self, started: RunStarted, number: int) -> int:
        """Return the number of values in each update of a round. For a regression, it changes between rounds."""
        if planned := await find_data(self._bus, RoundPlanned, run=started.run, round=number):
            return planned.values
        # Without ``round.planned``, assume one value for each float32 parameter.
        return started.base_model.size // 4

    async def _closing(self, reply: SealsChecked | MasksSummed) -> Event:
        """Return the ``round.closed`` of the message's round, which becomes the cause of the message's event."""
        if (closed := await self._bus.find(filter_of(RoundClosed, run=reply.run, round=reply.round))) is None:
            raise HelperMessageError(f"round {reply.round} of {reply.run} is not closed")
        return closed.event

    async def _publish(self, message: HelperJoined | SealsChecked | MasksSummed, cause: Event | None) -> Response:
        try:
            published = await self._bus.publish(message, cause=cause)
        except ConflictingEventError:
            raise ConflictingEventError(
                f"the run already has another {message.TYPE} of the helper {message.helper}, and the first one counts"
            ) from None
        return PlainTextResponse("published\n", 201 if published.created else 200)


async def _message[M: (HelperJoined, SealsChecked)](request: Request, kind: type[M]) -> M:
    try:
        message = kind.model_validate_json(await read_bytes(request, JSON_TYPE, MAX_EVENT_BYTES))
    except ValidationError as error:
        raise HelperMessageError(describe_error(error)) from None
    if message.helper != request.path_params["helper"]:
        raise HelperMessageError(f"the message is that of the helper {message.helper}, but the path is not")
    return message


def _validated(fields: Mapping[str, object]) -> MasksSummed:
    try:
        return MasksSummed.model_validate(fields)
    except ValidationError as error:
        raise HelperMessageError(describe_error(error)) from None
