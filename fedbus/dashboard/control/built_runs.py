"""Let administrators start a run with visitors, or at sites with unlabelled photos, in the dashboard.

Building the run's model can take minutes. So a job in another process builds it and then starts the run, even if the
dashboard is closed. The dashboard polls ``state`` meanwhile.
"""

from __future__ import annotations

from functools import partial

from starlette.requests import Request
from starlette.responses import JSONResponse, Response

from fedbus.agents.core.schemas.spelling import as_labels
from fedbus.agents.gateway.driver.core_driver import CoreDriver
from fedbus.agents.gateway.transport.access import GRANT
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.agents.runtime.machine import cache_folder
from fedbus.agents.runtime.request_body import InvalidRequestError, read_body
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.subjects import valid_token
from fedbus.coordinator.site_lookup import invited_names
from fedbus.dashboard.control.owner_links import NOT_STORED, OwnerLinks
from fedbus.dashboard.control.runs import RunControl
from fedbus.dashboard.forms.sites import SiteForm
from fedbus.dashboard.forms.visitors import VisitorForm
from fedbus.dashboard.uploads.jobs import DataJobs, JobRequest, run_process
from fedbus.requests.request import new_run_name
from fedbus.runs.lookup import RunUnknownError
from fedbus.starting.begin import check_free

START_PROGRAM = "fedbus.dashboard.control.start_worker"
MAX_OPEN_JOBS = 8
"""Unfinished preparations at which the gateway refuses another run."""


class BuiltRuns[Form: (VisitorForm, SiteForm)]:
    """The HTTP endpoints of one form, for the role ``admin``. All share ``jobs``, so one model is built at a time."""

    def __init__(self, driver: CoreDriver, runs: RunControl, jobs: DataJobs, form: type[Form]) -> None:
        self._form: type[Form] = form
        self._driver = driver
        self._runs = runs
        self._jobs = jobs

    async def check(self, request: Request) -> Response:
        """Return the problems of a filled-in form, and the equivalent command."""
        form = await read_body(request, self._form)
        problems = await self._problems(form)
        return JSONResponse({"problems": problems, "command": "" if problems else form.command()})

    async def start(self, request: Request) -> Response:
        """Add the job that builds the model, and starts the run and its first round."""
        form = await self._startable(request)
        await self._add_job(form, request.scope[GRANT].person)
        return JSONResponse({"run": form.name}, 202)

    async def _startable(self, request: Request) -> Form:
        """Return the form of a request, with a name. Raise FedbusError if its run cannot start now."""
        form = await read_body(request, self._form)
        form.name = form.name or new_run_name()
        # A gateway without the operator's login fails here, before the slow work.
        await self._runs.as_operator(lambda bus: check_free(bus, valid_token(form.name)))
        for field, problem in (await self._problems(form)).items():
            raise InvalidRequestError(f"{field}: {problem}", hint="correct it in the form")
        if len(self._jobs.unfinished()) >= MAX_OPEN_JOBS:
            raise InvalidRequestError(f"the gateway is preparing {MAX_OPEN_JOBS} other runs", hint="try again later")
        return form

    async def _add_job(self, form: Form, person: str) -> None:
        job_request = self._job_request(form, person)
        await self._jobs.add(_job_id(form.name), job_request, partial(run_process, program=START_PROGRAM))

    async def state(self, request: Request) -> Response:
        """Return the ``phase`` of a requested run, and as ``detail`` the stage of its build or why it failed."""
        phase, detail = self._phase(request.path_params["run"])
        return JSONResponse({"phase": phase, "detail": detail})

    def _phase(self, run: str) -> tuple[str, str]:
        """Return one of the phases building, starting, started and failed, and a detail that can be empty."""
        job = self._jobs.find(_job_id(run))
        if job is None:
            if run in self._driver.runs:
                return "started", ""
            raise RunUnknownError(f"this gateway is not preparing {run}", hint="it may have restarted; start again")
        problem = job.report.problem
        if job.is_over and problem:
            return "failed", as_labels(FedbusError(problem.message, hint=problem.hint).with_hint)
        if job.is_over:
            return "started", ""
        if job.report.is_prepared:
            return "starting", ""
        if self._jobs.ahead_of(job):
            return "building", "waiting for another preparation"
        return "building", job.report.stage

    async def _problems(self, form: Form) -> dict[str, str]:
        """Return the problems of a form by field, including a name that a run or an unfinished job has taken."""
        problems = form.problems()
        if problem := await self._runs.problem_of_name(form.name):
            problems["name"] = problem
        elif self._jobs.find(_job_id(form.name)) in self._jobs.unfinished():
            problems["name"] = "a run with this name is being prepared"
        return problems

    def _job_request(self, form: Form, person: str) -> JobRequest:
        """Return the input of the job's process: the form, and the broker's login with which it starts the run."""
        settings = self._runs.operators_login()
        # ``model_dump`` replaces the token and the password by asterisks, so put the real ones back.
        broker = settings.model_dump(mode="json") | {key: settings.login[key] for key in ("token", "password")}
        options = {"form": form.model_dump(), "broker": broker, "by": person}
        return JobRequest(folder=cache_folder(), name=form.name, options=options)


class SiteRuns(BuiltRuns[SiteForm]):
    """The endpoints for sites, which also invite new owners. Only a form without problems creates tokens."""

    def __init__(self, driver: CoreDriver, runs: RunControl, jobs: DataJobs, links: OwnerLinks) -> None:
        super().__init__(driver, runs, jobs, SiteForm)
        self._links = links

    async def start(self, request: Request) -> Response:
        """Invite the owners, add the job that starts the run, and return the owners' links."""
        form = await self._startable(request)
        grant = request.scope[GRANT]
        links = []
        if form.owners and form.address:
            links = await self._links.create(form.owners, form.address, grant.person, are_new=True)
        await self._add_job(form, form.starter(grant))
        return JSONResponse({"run": form.name, "links": links}, 202, NOT_STORED)

    async def _problems(self, form: SiteForm) -> dict[str, str]:
        problems = await super()._problems(form)
        if form.owners and (problem := await self._links.problem_of_new(form.owners)):
            problems["owners"] = problem
        if form.sites:
            try:
                form.sites = list(await invited_names(self._driver.bus, form.sites))
            except WrongUsageError as error:
                problems["sites"] = error.message
        return problems


def _job_id(run: str) -> str:
    """Return the ID of a run's job. The prefix keeps it apart from the jobs of uploads, which share the queue."""
    return f"run/{run}"
