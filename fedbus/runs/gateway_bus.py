"""Give a researcher's commands an event bus that needs only the gateway's address and a token.

This bus turns each call into HTTP requests, and shows only the researcher's own runs. So the same code prepares,
follows and exports a run here and on the server's machine.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import re
from collections import defaultdict
from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Mapping, Sequence
from dataclasses import replace
from http import HTTPStatus
from typing import Any

import httpx2
from pydantic import BaseModel, ValidationError

from fedbus.agents.core.schemas.events import RoundStarted, RunFinished, RunStarted
from fedbus.agents.core.schemas.manifest_files import ManifestFiles
from fedbus.agents.core.schemas.obstacles import Obstacle, ServerStatus
from fedbus.agents.core.schemas.real_users import SiteState
from fedbus.agents.core.schemas.research import InvitedSites, OwnRuns, Study
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.runtime.address import Address, GatewayUnreachableError
from fedbus.agents.runtime.gateway_connection import (
    GatewayConnection,
    RequestRefusedError,
    Retries,
    check_gateway_version,
    http_client,
)
from fedbus.bus.errors import FedbusError, ObjectCorruptError, ObjectMissingError
from fedbus.bus.interface import DEFAULT_TYPE, JSON_TYPE, CaughtUp, Published
from fedbus.bus.memory.bus import pattern_of
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.schemas.envelope import Event, Stored
from fedbus.bus.schemas.object_references import references
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import event_subject
from fedbus.bus.schemas.values import Ref

UPLOAD_S = 600.0
"""Seconds that the gateway may take to store a large model."""
BLOCK_BYTES = 1 << 20
"""Bytes that are sent at a time. The time limit applies to each block."""
_ERROR_CODE = re.compile(r" \[\w+\]\Z")
"""The code at the end of a gateway's refusal. The command prints a code of its own."""


class NotForResearchersError(FedbusError):
    """A [researcher's token](../sites/consortium.md#researchers) does not allow this, or the gateway refuses it."""

    code = "research_refused"


class _Protocols(BaseModel):
    """The part of ``GET /client.json`` that every version has."""

    protocols: list[int]


class _Requests(GatewayConnection):
    """The HTTP requests of a researcher."""

    async def document[M: BaseModel](self, path: str, kind: type[M]) -> M:
        """Fetch a JSON document, and parse it as the model ``kind``."""
        try:
            return kind.model_validate_json(await self.get(path, {}))
        except ValidationError:
            hint = "check the address"
            raise GatewayUnreachableError("the gateway's answer cannot be read", hint=hint) from None

    async def download(self, sha256: str) -> tuple[bytes, str]:
        """Return the bytes of an object, and their media type."""
        async with self._request("GET", f"/objects/{sha256}", {}) as response:
            return await response.aread(), response.headers.get("content-type", DEFAULT_TYPE)

    async def send(self, path: str, media_type: str, *parts: bytes) -> bool:
        """Post the parts as one body. Return whether the gateway reports a new event (status 201)."""
        headers = {"Content-Type": media_type, "Content-Length": str(sum(map(len, parts)))}
        async with self._request(
            "POST", path, {}, content=_blocks(parts), headers=headers, timeout=UPLOAD_S
        ) as response:
            return response.status_code == HTTPStatus.CREATED

    async def order(self, path: str, fields: Mapping[str, Any]) -> bool:
        """Post a request as JSON. Return whether the gateway reports a new event (status 201)."""
        return await self.send(path, JSON_TYPE, json.dumps(fields).encode())


async def _blocks(parts: Iterable[bytes]) -> AsyncIterator[bytes]:
    for part in parts:
        for start in range(0, len(part), BLOCK_BYTES):
            yield part[start : start + BLOCK_BYTES]


class GatewayObjects(MemoryObjects):
    """Downloads objects when they are read. New ones stay in memory, until a run starts with them."""

    def __init__(self, requests: _Requests) -> None:
        super().__init__()
        self._requests = requests

    async def get(self, ref: Ref | str) -> bytes:
        """Return the bytes of an object."""
        sha256 = ref if isinstance(ref, str) else ref.sha256
        if not await self._fetch(sha256):
            raise ObjectMissingError(f"the gateway has no object {sha256} for you", hint="researchers get no updates")
        return await super().get(ref)

    async def get_all(self, refs: Sequence[Ref]) -> list[bytes | FedbusError]:
        """Return the bytes of each object, or the reason why there are none."""
        for ref in refs:
            await self._fetch(ref.sha256)
        return await super().get_all(refs)

    async def expect(self, ref: Ref) -> None:
        """Check that an object exists."""
        await self.get(ref)

    async def info(self, name: str) -> Ref | None:
        """Return the reference of an object, or None if the researcher has no such object."""
        await self._fetch(name.removeprefix("sha256-"))
        return await super().info(name)

    @contextlib.asynccontextmanager
    async def local(self, ref: Ref) -> AsyncIterator[bytes | memoryview]:
        """Yield the bytes of an object."""
        yield await self.get(ref)

    async def _fetch(self, sha256: str) -> bool:
        """Download an object unless it is in memory. Return whether it exists."""
        if sha256 not in self.contents:
            async with _unless_missing():
                content, media_type = await self._requests.download(sha256)
                if hashlib.sha256(content).hexdigest() != sha256:
                    raise ObjectCorruptError(f"the object {sha256} has arrived damaged", hint="try again")
                self.add(content, media_type)
        return sha256 in self.contents


@contextlib.asynccontextmanager
async def _unless_missing() -> AsyncIterator[None]:
    """Leave the block without an error if the gateway responds with status 404."""
    try:
        yield
    except RequestRefusedError as error:
        if error.status != HTTPStatus.NOT_FOUND:
            raise


class GatewayBus:
    """A researcher's runs. ``fedbus.bus.interface.EventBus`` describes the methods."""

    unreadable: tuple[int, ...] = ()

    def __init__(self, http: httpx2.AsyncClient) -> None:
        self._requests = _Requests(http)
        self._events = defaultdict[str, dict[int, Stored]](dict)
        """The events that were read, by run and sequence."""
        self.objects = GatewayObjects(self._requests)

    @staticmethod
    @contextlib.asynccontextmanager
    async def connect(address: Address) -> AsyncIterator[GatewayBus]:
        """Use the gateway within the block. Its refusals leave the block as ``NotForResearchersError``."""
        try:
            async with http_client(address) as http:
                offered = await _Requests(http).document("/client.json", _Protocols)
                check_gateway_version(max(offered.protocols, default=0))
                yield GatewayBus(http)
        except RequestRefusedError as error:
            hint = ""
            if error.concerns_token:
                hint = "ask the coordinator: fedbus token create --role research --name NAME"
            raise NotForResearchersError(_ERROR_CODE.sub("", error.reason), hint=hint) from None

    async def site_states(self) -> list[SiteState]:
        """Return what ``site_lookup.site_states`` returns on the server."""
        return list((await self._requests.document("/research/sites", InvitedSites)).sites)

    async def obstacles(self, run: str) -> list[Obstacle]:
        """Return the gateway's diagnosis of a run. It is empty for an unknown run."""
        obstacles: list[Obstacle] = []
        async with _unless_missing():
            status = await self._requests.document(f"/research/runs/{run}/status", ServerStatus)
            for diagnosed in status.runs:
                obstacles += diagnosed.obstacles
        return obstacles

    async def publish(self, data: Payload, *, cause: Event | None = None) -> Published:
        """Ask the gateway to start a run or a round, or to cancel a run. Return the event that the gateway writes."""
        match data:
            case RunStarted():
                # A new run is uploaded together with its objects, which so far exist only in this process.
                created = await self._start(data)
            case RoundStarted():
                # The path names the run. The request has no base model, so a researcher cannot choose one for a round.
                fields = data.model_dump(exclude={"run", "base_model"})
                created = await self._requests.order(f"/research/runs/{data.run}/rounds", fields)
            case RunFinished(status="cancelled"):
                created = await self._requests.order(f"/research/runs/{data.run}/cancel", {"reason": data.reason})
            case _:
                # All other events are written by the server's agents, or by its operator.
                raise NotForResearchersError(f"a researcher cannot publish {data.TYPE}")
        # The response says only whether the event is new, so read the event back for its sequence.
        if (stored := await self.find(event_subject(data))) is None:
            raise GatewayUnreachableError("the request has not reached the gateway", hint="try again")
        return Published(stored.sequence, stored.event, created)

    async def _start(self, started: RunStarted) -> bool:
        """Upload a run as one body: a line of JSON that describes it, followed by the bytes of its objects."""
        manifest = ManifestFiles.model_validate_json(await self.objects.get(started.artifacts))
        dataset = RunDataset.model_validate_json(await self.objects.get(started.dataset))
        study = Study(
            run=started.run,
            config=started.config,
            dataset=started.dataset,
            artifacts=started.artifacts,
            base_model=started.base_model,
            files=tuple(reference.ref for reference in references(manifest)),
            teacher=dataset.teacher,
        )
        first_line = f"{study.model_dump_json()}\n".encode()
        contents = [await self.objects.get(ref) for ref in study.objects]
        return await self._requests.send("/research/runs", DEFAULT_TYPE, first_line, *contents)

    async def publish_many(self, payloads: Iterable[Payload], *, cause: Event | None = None) -> list[Published]:
        """Publish events one by one."""
        return [await self.publish(data) for data in payloads]

    async def unreadable_subjects(self, filter: str) -> list[str]:
        """Return an empty list, because only the operator learns of lost events."""
        return []

    async def find(self, subject: str) -> Stored | None:
        """Return the event on ``subject``, or None."""
        return next(iter(await self._stored([subject])), None)

    async def newest(self, filter: str) -> Stored | None:
        """Return the newest event that matches ``filter``, or None."""
        return next(reversed(await self._stored([filter])), None)

    def follow(
        self, filter: str | Sequence[str], *, after: int = 0, live: bool = True, essential: bool = False
    ) -> contextlib.aclosing[AsyncGenerator[Stored | CaughtUp]]:
        """Iterate over the events that match ``filter``. With ``live``, the filter has to name exactly one run."""
        filters = [filter] if isinstance(filter, str) else list(filter)
        return contextlib.aclosing(self._followed(filters, after, live))

    async def _followed(self, filters: list[str], after: int, live: bool) -> AsyncGenerator[Stored | CaughtUp]:
        """Yield the stored events, then ``CaughtUp``, and with ``live`` the new ones. Reconnect if the feed breaks."""
        for stored in await self._stored(filters):
            if stored.sequence > after:
                after = stored.sequence
                yield stored
        yield CaughtUp(after)
        if not live:
            return
        (run,) = _runs_in(filters)
        pattern = pattern_of(filters)
        retries = Retries()
        while True:
            try:
                async with contextlib.aclosing(self._requests.events(run, since=after)) as feed:
                    async for item in feed:
                        if item and pattern.fullmatch(event_subject(item.stored.event.data)):
                            after = item.stored.sequence
                            yield _dated(item.stored)
            except GatewayUnreachableError as error:
                await retries.pause(f"cannot reach the coordinator: {error.message}")

    async def _stored(self, filters: list[str]) -> list[Stored]:
        """Return the events so far that match a filter, in order."""
        runs = _runs_in(filters)
        if "*" in runs:
            runs = set((await self._requests.document("/research/runs", OwnRuns)).runs)
        for run in runs:
            await self._catch_up(run)
        pattern = pattern_of(filters)
        events = [stored for run in runs for stored in self._events[run].values()]
        events.sort(key=lambda stored: stored.sequence)
        return [stored for stored in events if pattern.fullmatch(event_subject(stored.event.data))]

    async def _catch_up(self, run: str) -> None:
        """Add a run's new events to the cache. The feed yields None after the last stored event."""
        events = self._events[run]
        feed = self._requests.events(run, since=max(events, default=0))
        async with _unless_missing(), contextlib.aclosing(feed):
            while (item := await anext(feed)) is not None:
                events[item.stored.sequence] = _dated(item.stored)


def _runs_in(filters: list[str]) -> set[str]:
    """Return the runs that these subject filters name in their second token. ``*`` stands for all runs."""
    return {subject.split(".")[1].replace(">", "*") for subject in filters}


def _dated(stored: Stored) -> Stored:
    """Date an event by its publisher's clock, because the gateway's feed omits the time when the broker stored it."""
    return replace(stored, time=stored.event.time or stored.time)
