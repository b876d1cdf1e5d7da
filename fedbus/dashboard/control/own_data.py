"""Serve the dashboard's page for own data, on which administrators upload files for runs.

The page announces an upload (``begin``), sends its files in parts (``receive``), asks for their conversion into
datasets (``prepare``), and polls ``state`` until it can show the ``summary``.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Collection, Set
from contextlib import asynccontextmanager, suppress
from typing import Any
from weakref import WeakValueDictionary

from pydantic import Field
from starlette.requests import Request
from starlette.responses import FileResponse, JSONResponse, Response

from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.agents.runtime.request_body import Body, read_body, read_bytes
from fedbus.artifacts.manifest import SUGGESTED_KEY, load_manifest
from fedbus.bus.errors import FedbusError
from fedbus.bus.interface import EventBus
from fedbus.bus.process.tasks import background
from fedbus.dashboard.control.runs import MayNotManageError, NewRun
from fedbus.dashboard.uploads.folder import DataFolder, DataUnknownError, Entry
from fedbus.dashboard.uploads.jobs import SUMMARY_FILE, UNLABELLED_FILE, DataJobs, JobRequest, JobStatus
from fedbus.runs.lookup import is_deleted

_EXPIRY_PAUSE_S = 3_600
MAX_PARTS = 4 << 20
"""Maximum bytes of a request with parts of files. The dashboard sends about 1 MiB in each, because that is the
default limit of nginx, which may be the gateway's reverse proxy."""


class NewUpload(Body):
    """Files that will be uploaded: the name of the file or folder, and the number of files and of bytes."""

    name: str = Field(min_length=1, max_length=255)
    files: int = Field(ge=1)
    size: int = Field(ge=0)


class NewPreparation(Body):
    """Options to prepare uploaded data, by the names of the fields of ``SourceOptions``."""

    options: dict[str, Any] = Field(default_factory=dict, max_length=64)


class DataControl:
    """The HTTP endpoints for uploaded data. All of them require the role ``admin``."""

    def __init__(self, settings: GatewaySettings, bus: EventBus, *, may_manage_runs: bool) -> None:
        self.folder = DataFolder(settings)
        self._bus = bus
        self._may_manage_runs = may_manage_runs
        self._settings = settings
        self.jobs = DataJobs()
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        """A lock for each upload in use, because calls of ``DataFolder`` for the same upload must not overlap."""

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Carry out the queued preparations, and delete expired uploads, until the block ends."""
        async with background(self.jobs.run()), background(self._expire()):
            yield

    async def _expire(self) -> None:
        while self._may_manage_runs:
            # An upload may be deleted meanwhile, and the folder may not be writable.
            with suppress(FedbusError, OSError):
                await self._entries()
            await asyncio.sleep(_EXPIRY_PAUSE_S)

    async def listing(self, _: Request) -> Response:
        """Return the stored data, the limits, and why no files can be stored, if that is so."""
        problem = ""
        try:
            await self._check()
        except FedbusError as error:
            problem = f"{error.message}; {error.hint}"
        entries = [] if problem else await self._entries()
        limits = {"max_files": self._settings.max_data_files, "max_bytes": self._settings.max_data_bytes}
        return JSONResponse({"problem": problem, **limits, "entries": [self._state(entry) for entry in entries]})

    async def begin(self, request: Request) -> Response:
        """Create an upload."""
        body = await read_body(request, NewUpload)
        await self._check()
        entry = await asyncio.to_thread(self.folder.begin, body.name, body.files, body.size)
        return JSONResponse(self._state(entry), 201)

    async def receive(self, request: Request) -> Response:
        """Store parts of files."""
        body = await read_bytes(request, "application/octet-stream", MAX_PARTS)
        entry = await self._entry(request)
        async with self._locks.setdefault(entry.id, asyncio.Lock()):
            await asyncio.to_thread(self.folder.write, entry.id, body)
        return JSONResponse({})

    async def state(self, request: Request) -> Response:
        """Return the state of an upload and its preparation."""
        entry = await self._entry(request)
        state = self._state(entry)
        # During a preparation, the folder may still contain the model of an earlier one, which must not be shown.
        is_over = state["phase"] == "over" and state["is_prepared"]
        model = await asyncio.to_thread(self._model, entry) if is_over else None
        return JSONResponse({**state, "model": model})

    async def summary(self, request: Request) -> Response:
        """Return what was understood of the prepared data."""
        entry = await self._entry(request)
        path = self.folder.folder(entry.id) / SUMMARY_FILE
        if not path.exists():
            raise DataUnknownError("these data are not prepared", hint="prepare them first")
        return FileResponse(path, media_type="application/json")

    async def prepare(self, request: Request) -> Response:
        """Prepare an upload whose files have all arrived. This stops an earlier preparation of the same data."""
        body = await read_body(request, NewPreparation)
        async with self._locks.setdefault(request.path_params["id"], asyncio.Lock()):
            entry = await self._entry(request)
            if not entry.is_complete:
                entry = await asyncio.to_thread(self.folder.complete, entry.id)
            entry = await asyncio.to_thread(self.folder.update, entry, options=body.options)
            folder = self.folder.folder(entry.id)
            await self.jobs.add(entry.id, JobRequest(folder=folder, name=entry.name, options=body.options))
        return JSONResponse(self._state(entry), 202)

    async def delete(self, request: Request) -> Response:
        """Delete an upload and everything that was made from it. Runs keep their own copy of the data."""
        await read_body(request, Body)
        await self._delete(await self._entry(request))
        return JSONResponse({})

    async def delete_unless_shared(self, ids: Collection[str], run: str) -> list[str]:
        """Delete those of these uploads that no other run than this one uses, and return their names."""
        agreed = [entry for entry in await self._entries() if entry.id in ids]
        unshared = [entry for entry in agreed if set(entry.runs) <= {run}]
        for entry in unshared:
            await self._delete(entry)
        return [entry.name for entry in unshared]

    async def _delete(self, entry: Entry) -> None:
        async with self._locks.setdefault(entry.id, asyncio.Lock()):
            await self.jobs.stop(entry.id)
            await asyncio.to_thread(self.folder.delete, entry.id)

    async def keep_for(self, run: str, form: NewRun) -> None:
        """Keep the upload that a new run uses, directly or through the run that it repeats, until that is deleted."""
        for entry in await asyncio.to_thread(self.folder.entries):
            if entry.id == form.data or form.like in entry.runs:
                await self._change_runs(entry.id, added={run})

    async def _entries(self) -> list[Entry]:
        """Return all uploads. One whose last run has been deleted begins to expire now."""
        entries = []
        for entry in await asyncio.to_thread(self.folder.entries):
            deleted = {run for run in entry.runs if await self._is_deleted(run)}
            entries.append(await self._change_runs(entry.id, removed=deleted) if deleted else entry)
        return entries

    async def _is_deleted(self, run: str) -> bool:
        try:
            return await is_deleted(self._bus, run)
        except FedbusError:
            # Without the broker, the upload stays.
            return False

    async def _change_runs(self, id: str, *, added: Set[str] = frozenset(), removed: Set[str] = frozenset()) -> Entry:
        async with self._locks.setdefault(id, asyncio.Lock()):
            entry = await asyncio.to_thread(self.folder.entry, id)
            runs = {*entry.runs, *added} - removed
            return await asyncio.to_thread(self.folder.update, entry, runs=tuple(sorted(runs)))

    async def _check(self) -> None:
        """Check that runs can use uploaded data.

        Raises:
            MayNotManageError: the gateway cannot start runs.
            UploadsUnavailableError: the gateway cannot store files.
        """
        if not self._may_manage_runs:
            raise MayNotManageError
        await asyncio.to_thread(self.folder.check)

    async def _entry(self, request: Request) -> Entry:
        return await asyncio.to_thread(self.folder.entry, request.path_params["id"])

    def _state(self, entry: Entry) -> dict[str, Any]:
        """Return what the dashboard shows of an upload.

        The phase is "uploading", "waiting" for its turn, "preparing" or "over". "over" means only that all files have
        arrived and no preparation is in progress. ``is_prepared`` and ``problem`` tell how the last one ended.
        """
        job = self.jobs.find(entry.id)
        # Jobs are forgotten when the gateway restarts, but their summary stays.
        report = job.report if job else JobStatus(is_prepared=(self.folder.folder(entry.id) / SUMMARY_FILE).exists())
        phase = "over" if entry.is_complete else "uploading"
        if job is not None and not job.is_over and job.report.problem is None:
            phase = "waiting" if job.process is None else "preparing"
        expiry = self.folder.expiry(entry)
        return {
            **entry.model_dump(mode="json"),
            "expires": expiry.isoformat() if expiry else None,
            "phase": phase,
            "ahead": 0 if job is None else self.jobs.ahead_of(job),
            **report.model_dump(mode="json"),
        }

    def _model(self, entry: Entry) -> dict[str, Any] | None:
        """Describe the model that was built for an upload, with the reason why fedbus has suggested it.

        Return None if there is no model, or if the held-out photos still need labels.
        """
        if (self.folder.folder(entry.id) / UNLABELLED_FILE).exists():
            return None
        try:
            manifest = load_manifest(self.folder.sources(entry.id).artifacts, verify=False)
        except FedbusError:
            return None
        return {
            "name": manifest.model.architecture,
            "reason": manifest.base.get(SUGGESTED_KEY, ""),
            "parameters": manifest.trainable_count,
        }
