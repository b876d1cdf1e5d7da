"""Start a run at sites with unlabelled photos from the dashboard's form, and invite its new owners."""

from __future__ import annotations

from starlette.requests import Request
from starlette.responses import JSONResponse, Response

from fedbus.agents.gateway.driver.core_driver import CoreDriver
from fedbus.agents.gateway.transport.access import GRANT
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.coordinator.site_lookup import invited_names
from fedbus.dashboard.control.built_runs import BuiltRuns
from fedbus.dashboard.control.owner_links import NOT_STORED, OwnerLinks
from fedbus.dashboard.control.runs import RunControl
from fedbus.dashboard.forms.sites import SiteForm
from fedbus.dashboard.uploads.jobs import DataJobs


class SiteRuns(BuiltRuns[SiteForm]):
    """The HTTP endpoints of the form. Only a form without problems creates tokens."""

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
