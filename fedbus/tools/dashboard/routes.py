"""List the dashboard's paths, each with the role that it needs.

The role comes from a request's token: ``watch`` sees results, ``train`` also sees examples and models, and ``admin``
manages runs. ``research`` manages only its own runs at sites.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial

from starlette.routing import BaseRoute, Route, request_response

from fedbus.agents.core.client_protocol.grants import Required
from fedbus.agents.core.schemas.spelling import as_labels
from fedbus.agents.gateway.driver.core_driver import CoreDriver
from fedbus.agents.gateway.transport.access import aborted_with_token
from fedbus.agents.gateway.transport.request_body import Handler, reporting_errors
from fedbus.tools.dashboard.data_control import DataControl
from fedbus.tools.dashboard.data_folder import DataUnknownError
from fedbus.tools.dashboard.downloads import Downloads, FileName
from fedbus.tools.dashboard.embedding import Embedding
from fedbus.tools.dashboard.invitations import Invitations
from fedbus.tools.dashboard.privacy_audits import PrivacyAudits
from fedbus.tools.dashboard.research import Research
from fedbus.tools.dashboard.run_control import RunControl
from fedbus.tools.dashboard.run_labels import RunLabels
from fedbus.tools.dashboard.run_photos import RunPhotos
from fedbus.tools.dashboard.status import StatusPaths
from fedbus.tools.dashboard.undo import Undo
from fedbus.tools.dashboard.visitor_runs import VisitorRuns
from fedbus.tools.run_control.run_lookup import RunUnknownError
from fedbus.tools.status.diagnosis import diagnosing


@asynccontextmanager
async def with_dashboard(driver: CoreDriver, gateway_routes: list[BaseRoute]) -> AsyncIterator[list[BaseRoute]]:
    """Yield the dashboard's routes and the gateway's own. Background jobs prepare uploads until the block ends."""
    may_manage_runs = driver.settings.may_manage_runs(driver.bus.connection.settings)
    data = DataControl(driver.settings, may_manage_runs=may_manage_runs)
    runs = RunControl(driver, data.folder)
    downloads = Downloads(driver)
    guard = driver.access.guard
    research = Research(driver, runs)
    undo = Undo(runs)
    visitor_runs = VisitorRuns(driver, runs, data.jobs)
    embedding = Embedding(driver, runs)
    labels = RunLabels(driver.bus)

    def route(method: str, path: str, handler: Handler, role: Required = "admin", *, one_run: bool = False) -> Route:
        """Return a route that needs this role. Its errors name settings by their labels in the dashboard's form.

        With ``one_run``, it also accepts a token that is limited to the run in the path. Anybody may have such a token.
        """
        endpoint = reporting_errors(handler, not_found=(RunUnknownError, DataUnknownError), spell=as_labels)
        return Route(path, guard(role, request_response(endpoint), one_run=one_run), methods=[method])

    def of_researcher(method: str, path: str, handler: Handler) -> Route:
        """Return a route below /research. A run in its path must be one that the same researcher has started."""
        endpoint = reporting_errors(research.for_own_run(handler), not_found=(RunUnknownError,))
        return Route(
            f"/research/{path}", guard("research", aborted_with_token(request_response(endpoint))), methods=[method]
        )

    def download(role: Required, name: FileName, folder: str = "/runs/{run}") -> Route:
        """Return the route of a file. Its transfer is aborted if the token expires or is revoked meanwhile."""
        # A download starts a process on the server, so the public tokens for one run are not accepted.
        return Route(f"{folder}/{name}", guard(role, aborted_with_token(partial(downloads.serve, name))))

    async with data.running(), diagnosing(driver.bus) as diagnosis:
        status = StatusPaths(driver, diagnosis).status
        yield [
            # Obstacles quote the server's errors, so the public tokens for one run are not accepted.
            route("GET", "/status", status, "watch"),
            route("GET", "/runs/{run}/status", status, "watch"),
            route("GET", "/runs/new", runs.form),
            route("POST", "/runs/check", runs.check),
            route("POST", "/runs", runs.start),
            route("POST", "/runs/{run}/rounds", runs.start_round),
            route("POST", "/runs/{run}/cancel", runs.cancel),
            # These serve runs with visitors.
            route("POST", "/runs/{run}/back", undo.go_back),
            route("POST", "/runs/{run}/removals", undo.take_out),
            route("POST", "/visitor-runs/check", visitor_runs.check),
            route("POST", "/visitor-runs", visitor_runs.start),
            route("GET", "/visitor-runs/{run}", visitor_runs.state),
            route("POST", "/pages/check", embedding.check),
            route("POST", "/runs/{run}/pages", embedding.create),
            route("POST", "/invitations", Invitations(driver, runs).invite),
            of_researcher("GET", "sites", research.sites),
            of_researcher("GET", "runs", research.runs),
            of_researcher("GET", "runs/{run}/status", status),
            of_researcher("POST", "runs", research.start),
            of_researcher("POST", "runs/{run}/rounds", runs.start_round),
            of_researcher("POST", "runs/{run}/cancel", runs.cancel),
            route("GET", "/data", data.listing),
            route("POST", "/data", data.begin),
            route("GET", "/data/{id}", data.state),
            route("GET", "/data/{id}/summary", data.summary),
            route("POST", "/data/{id}/files", data.receive),
            route("POST", "/data/{id}/prepare", data.prepare),
            route("POST", "/data/{id}/delete", data.delete),
            route("GET", "/runs/{run}/rounds/{round:int}/users/{user}/audit", PrivacyAudits(driver.bus), "train"),
            route("GET", "/runs/{run}/photos", RunPhotos(driver.bus), "train", one_run=True),
            route("GET", "/runs/{run}/labels", labels.review),
            route("POST", "/runs/{run}/labels", labels.correct),
            route("GET", "/runs/{run}/labels/{photo}", labels.thumbnail),
            download("train", "model.zip", "/runs/{run}/rounds/{round:int}"),
            download("watch", "rounds.csv"),
            download("watch", "report.html"),
            download("train", "report-with-photos.html"),
            # Earlier names of paths above, for dashboards that were opened before an upgrade.
            route("GET", "/form", runs.form),
            route("POST", "/runs/{run}/end", runs.cancel),
            *gateway_routes,
        ]
