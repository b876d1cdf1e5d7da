"""List the dashboard's paths, each with the kind of thing that it serves. ``rights`` says who gets each kind."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial

from starlette.routing import BaseRoute, Route, request_response

from fedbus.agents.core.client_protocol.rights import Kind
from fedbus.agents.core.schemas.spelling import as_labels
from fedbus.agents.gateway.driver.core_driver import CoreDriver
from fedbus.agents.gateway.transport.access import aborted_with_token
from fedbus.agents.runtime.request_body import Handler, reporting_errors
from fedbus.dashboard.control.built_runs import BuiltRuns, SiteRuns
from fedbus.dashboard.control.deletion import RunDeletion
from fedbus.dashboard.control.embedding import Embedding
from fedbus.dashboard.control.invitations import Invitations
from fedbus.dashboard.control.own_data import DataControl
from fedbus.dashboard.control.owner_links import OwnerLinks
from fedbus.dashboard.control.research import Research
from fedbus.dashboard.control.runs import RunControl
from fedbus.dashboard.control.undo import Undo
from fedbus.dashboard.forms.visitors import VisitorForm
from fedbus.dashboard.results.downloads import Downloads, FileName
from fedbus.dashboard.results.labels import RunLabels, serve_truth
from fedbus.dashboard.results.photos import RunPhotos
from fedbus.dashboard.results.privacy_audits import PrivacyAudits
from fedbus.dashboard.status import StatusPaths
from fedbus.dashboard.uploads.folder import DataUnknownError
from fedbus.runs.lookup import RunUnknownError
from fedbus.status.diagnosis import diagnosing


@asynccontextmanager
async def with_dashboard(driver: CoreDriver, gateway_routes: list[BaseRoute]) -> AsyncIterator[list[BaseRoute]]:
    """Yield the dashboard's routes and the gateway's own. Background jobs prepare uploads until the block ends."""
    may_manage_runs = driver.settings.may_manage_runs(driver.bus.connection.settings)
    data = DataControl(driver.settings, driver.bus, may_manage_runs=may_manage_runs)
    downloads = Downloads(driver)
    guard = driver.access.guard

    def route(method: str, path: str, handler: Handler, kind: Kind = "administration") -> Route:
        """Return a route for this kind of thing. Its errors name settings by their labels in the dashboard's form."""
        endpoint = reporting_errors(handler, not_found=(RunUnknownError, DataUnknownError), spell=as_labels)
        return Route(path, guard(kind, request_response(endpoint)), methods=[method])

    def of_researcher(method: str, path: str, handler: Handler) -> Route:
        """Return a route below /research. A run in its path must be one that the same researcher has started."""
        endpoint = request_response(reporting_errors(research.served(handler), not_found=(RunUnknownError,)))
        not_own = request_response(reporting_errors(research.not_own, not_found=(RunUnknownError,)))
        guarded = guard("research paths", aborted_with_token(endpoint), without_run=not_own)
        return Route(f"/research/{path}", guarded, methods=[method])

    def download(kind: Kind, name: FileName, folder: str = "/runs/{run}") -> Route:
        """Return the route of a file. Its transfer is aborted if the token expires or is revoked meanwhile."""
        return Route(f"{folder}/{name}", guard(kind, aborted_with_token(partial(downloads.serve, name))))

    async with data.running(), diagnosing(driver.bus) as diagnosis:
        runs = RunControl(driver, data.folder, diagnosis.liveness, on_started=data.keep_for)
        research = Research(driver, runs)
        undo = Undo(runs)
        visitor_runs = BuiltRuns(driver, runs, data.jobs, VisitorForm)
        links = OwnerLinks(driver, runs)
        site_runs = SiteRuns(driver, runs, data.jobs, links)
        embedding = Embedding(driver, runs)
        labels = RunLabels(driver.bus)
        status = StatusPaths(driver, diagnosis).status
        of_run = request_response(reporting_errors(status, spell=as_labels))
        yield [
            route("GET", "/status", status, "monitoring"),
            # The response for an unknown run still has the server's obstacles.
            Route("/runs/{run}/status", guard("monitoring", of_run, without_run=of_run), methods=["GET"]),
            route("GET", "/runs/new", runs.form),
            route("POST", "/runs/check", runs.check),
            route("POST", "/runs", runs.start),
            route("POST", "/runs/{run}/rounds", runs.start_round),
            route("POST", "/runs/{run}/cancel", runs.cancel),
            route("POST", "/runs/{run}/delete", RunDeletion(runs, data).delete),
            route("POST", "/site-runs/check", site_runs.check),
            route("POST", "/site-runs", site_runs.start),
            route("GET", "/site-runs/{run}", site_runs.state),
            route("POST", "/runs/{run}/links", links.renew),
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
            route("GET", "/runs/{run}/rounds/{round:int}/users/{user}/audit", PrivacyAudits(driver.bus), "exports"),
            route("GET", "/runs/{run}/photos", RunPhotos(driver.bus), "photos"),
            route("GET", "/runs/{run}/truth", partial(serve_truth, driver.bus), "examples"),
            route("GET", "/runs/{run}/labels", labels.review),
            route("POST", "/runs/{run}/labels", labels.correct),
            route("GET", "/runs/{run}/labels/{photo}", labels.thumbnail),
            download("model files", "model.zip", "/runs/{run}/rounds/{round:int}"),
            download("monitoring", "rounds.csv"),
            download("report", "report.html"),
            download("exports", "report-with-photos.zip"),
            *gateway_routes,
        ]
