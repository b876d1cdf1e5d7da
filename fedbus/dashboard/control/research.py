"""The paths below ``/research``: researchers see the sites, and start and cancel their own runs.

The name of a researcher comes only from the token. No request has a path or code that the server would open.
"""

from __future__ import annotations

import asyncio
from functools import partial
from pathlib import Path

from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response

from fedbus.agents.core.rounds.settings import check_settings
from fedbus.agents.core.schemas.research import InvitedSites, OwnRuns, Study
from fedbus.agents.gateway.driver.core_driver import CoreDriver
from fedbus.agents.gateway.transport.access import GRANT
from fedbus.agents.runtime.request_body import Handler, InvalidRequestError
from fedbus.bus.client import Bus
from fedbus.bus.interface import JSON_TYPE
from fedbus.bus.process.temporary_folders import temporary_folder
from fedbus.coordinator.site_lookup import invited_names, site_states
from fedbus.dashboard.control.runs import RunControl
from fedbus.dashboard.control.study_upload import StudyUpload
from fedbus.requests.sources import RunObjects
from fedbus.runs.lookup import RunUnknownError, end_of
from fedbus.starting.begin import Starter, begin_run, check_free

MAX_OPEN_RUNS = 8
"""Most open runs of a researcher. A site takes part in at most 16 at a time, so one person cannot block it."""


class Research:
    """The endpoints for researchers."""

    def __init__(self, driver: CoreDriver, control: RunControl) -> None:
        self._driver = driver
        self._control = control
        self._starting: set[str] = set()
        """The researchers whose upload is under way. Each may have only one, which limits the temporary files."""

    async def not_own(self, request: Request) -> Response:
        """Refuse a request about a run that the researcher has not started."""
        raise RunUnknownError(f"you have no run {request.path_params['run']!r}", hint="fedbus run list")

    def served(self, handler: Handler) -> Handler:
        """Wrap a handler so that it serves only researchers."""

        async def handled(request: Request) -> Response:
            if request.scope[GRANT].researcher is None:
                # A gateway without tokens lets everybody get this far, but nobody has a name there.
                return PlainTextResponse("this gateway has no researchers [role]\n", 403)
            try:
                # After its start, the gateway needs a moment to read the finished runs from the broker.
                await self._driver.wait_for_recall()
            except TimeoutError:
                return PlainTextResponse("the gateway is still reading the runs\n", 503, {"Retry-After": "1"})
            return await handler(request)

        return handled

    async def sites(self, _: Request) -> Response:
        """Return the invited sites."""
        invited = InvitedSites(sites=tuple(await site_states(self._driver.bus)))
        return Response(invited.model_dump_json(), media_type=JSON_TYPE)

    async def runs(self, request: Request) -> Response:
        """Return the names of the researcher's runs."""
        own_runs = OwnRuns(runs=self._driver.runs.of_researcher(request.scope[GRANT].researcher))
        return Response(own_runs.model_dump_json(), media_type=JSON_TYPE)

    async def start(self, request: Request) -> Response:
        """Start the run in the request's body, without its first round."""
        researcher = request.scope[GRANT].researcher
        if researcher in self._starting:
            raise InvalidRequestError("another run of yours is starting", hint="try again once it has")
        self._starting.add(researcher)
        try:
            await self._start(StudyUpload(request.stream()), researcher)
        finally:
            self._starting.remove(researcher)
        return PlainTextResponse("published\n", 201)

    async def _start(self, upload: StudyUpload, researcher: str) -> None:
        study = await upload.study()
        await self._check(study, researcher)
        with temporary_folder("study") as folder:
            await upload.save_objects(study, folder)
            work = self._control.as_operator(partial(_begin, study, folder, researcher))
            # This hashes the model. A separate event loop in a thread keeps the gateway responsive.
            await asyncio.to_thread(asyncio.run, work)

    async def _check(self, study: Study, researcher: str) -> None:
        """Refuse a study that cannot start, before its large objects are received."""
        bus = self._driver.bus
        config = study.config
        if not config.sites or config.visitors:
            raise InvalidRequestError("a researcher starts only runs at sites", hint="add `sites`")
        check_settings(config)
        # This raises an error for a site that is not invited, and returns the names sorted and without repeats.
        if await invited_names(bus, config.sites) != config.sites:
            raise InvalidRequestError("a run names each of its sites once, in alphabetical order")
        await check_free(bus, study.run)
        open_runs = [run for run in self._driver.runs.of_researcher(researcher) if not await end_of(bus, run)]
        if len(open_runs) >= MAX_OPEN_RUNS:
            raise InvalidRequestError(f"you have {MAX_OPEN_RUNS} open runs", hint="end one: fedbus run cancel RUN")


async def _begin(study: Study, folder: Path, researcher: str, bus: Bus) -> None:
    """Copy the uploaded objects from ``folder`` into the object store, and start the run in the researcher's name."""
    for ref in study.objects:
        await bus.objects.put_file(folder / ref.sha256, ref.media_type)
    sources = RunObjects(dataset=study.dataset.name, artifacts=study.artifacts.name, base_model=study.base_model.name)
    await begin_run(bus, study.run, study.config, sources, starter=Starter(by=researcher, researcher=researcher))
