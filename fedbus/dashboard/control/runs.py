"""Let administrators manage runs in the dashboard: start them from a form, request rounds, and cancel them.

A broker with roles does not let the gateway's own login publish the necessary events. So the gateway logs in as the
operator.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import asdict, replace
from typing import Annotated, Any

from pydantic import Field
from starlette.requests import Request
from starlette.responses import JSONResponse, Response

from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.events import RoundStarted, RunStarted
from fedbus.agents.core.schemas.spelling import as_labels
from fedbus.agents.core.views.metric import metric_of
from fedbus.agents.gateway.driver.core_driver import CoreDriver
from fedbus.agents.gateway.transport.access import GRANT
from fedbus.agents.runtime.request_body import Body, InvalidRequestError, read_body
from fedbus.bus.broker.settings import BusSettings, inbox_prefix
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError, MalformedSubjectError
from fedbus.bus.schemas.payload import OPERATOR
from fedbus.bus.schemas.subjects import valid_token
from fedbus.dashboard.forms.new_run import (
    BEGINS_WITH,
    MODELS,
    Basis,
    FormResult,
    as_command,
    as_file,
    fields,
    read_form,
)
from fedbus.dashboard.uploads.folder import DataFolder
from fedbus.preparing.notices.start_notices import start_notices
from fedbus.requests.request import new_run_name
from fedbus.runs.lookup import CONNECT_S, find_run, is_deleted
from fedbus.runs.models import find_models
from fedbus.runs.steering import begin_round, cancel_run
from fedbus.starting.begin import RunNameTakenError, RunRefusedError, begin_run, check_free
from fedbus.starting.from_run import check_held_back, check_on_server
from fedbus.starting.start_checks import check_start
from fedbus.status.liveness import Liveness


class MayNotManageError(FedbusError):
    """The gateway does not have the operator's login."""

    code = "may_not_steer"

    def __init__(self) -> None:
        super().__init__(
            "this gateway cannot manage runs", hint="give it FEDBUS_GATEWAY_OPERATOR_PASSWORD, or use the CLI"
        )


class NewRun(Body):
    """A filled-in form for a new run.

    Attributes:
        name: empty for a name with the current time.
        like: name of another run whose settings are the defaults.
        data: id of uploaded data to train on. Only one of ``like`` and ``data`` may be given.
        settings: values by the name of their field, as text.
    """

    name: str = Field(default="", max_length=200)
    like: str = Field(default="", max_length=200)
    data: str = Field(default="", max_length=200)
    settings: dict[str, Annotated[str, Field(max_length=200)]] = Field(default_factory=dict, max_length=64)


class NewRound(Body):
    """A round to start. All fields except ``round`` replace settings of the run for this round."""

    round: int = Field(ge=1)
    fraction: float | None = Field(default=None, gt=0, le=1)
    quorum: float | None = Field(default=None, gt=0, le=1)
    deadline_s: float | None = Field(default=None, gt=0, le=86_400)


class Cancellation(Body):
    """A run to cancel."""

    reason: str = Field(default="", max_length=500)


class RunControl:
    """The HTTP endpoints that manage runs.

    They check no permissions themselves. Their routes demand the role ``admin``, or the researcher who started the run.
    """

    def __init__(
        self,
        driver: CoreDriver,
        data: DataFolder,
        liveness: Liveness,
        *,
        on_started: Callable[[str, NewRun], Awaitable[None]],
    ) -> None:
        self._on_started = on_started
        self._driver = driver
        self._data = data
        self._liveness = liveness
        self._password = driver.settings.operator_password

    async def form(self, request: Request) -> Response:
        """Return the form's fields for a new run.

        With ``?like=RUN`` their defaults are the settings of that run, and with ``?data=ID`` they fit uploaded data.
        """
        like = request.query_params.get("like", "")
        data = request.query_params.get("data", "")
        basis = await self._basis(like, data, chosen=None)
        shown = await asyncio.to_thread(fields, basis)
        if isinstance(basis, RunStarted):
            # Add the field that chooses among the earlier run's models. ``Criterion()`` stands for its main metric.
            criterion = basis.config.criterion
            name = metric_of(basis.config.kind).name if criterion == Criterion() else criterion.name
            shown = (replace(BEGINS_WITH, help=f"{BEGINS_WITH.help} The best is chosen by {name}."), *shown)
        return JSONResponse({"fields": [asdict(field) for field in shown]})

    async def check(self, request: Request) -> Response:
        """Return the problems and notices of a filled-in form, and the equivalent settings file and command."""
        form = await read_body(request, NewRun)
        basis = await self._basis(form.like, form.data, form.settings.get(BEGINS_WITH.name))
        result = await self._read(form, basis)
        problems = {name: as_labels(problem) for name, problem in result.problems.items()}
        if name_problem := await self.problem_of_name(form.name):
            problems["name"] = name_problem
        return JSONResponse(
            {
                "problems": problems,
                "notices": [{"text": as_labels(text), "is_warning": is_warning} for text, is_warning in result.notices],
                "toml": as_file(result.run) if result.run else "",
                "command": as_command(form.name, form.settings, basis),
            }
        )

    async def start(self, request: Request) -> Response:
        """Start a run and its first round."""
        form = await read_body(request, NewRun)
        name = valid_token(form.name or new_run_name())
        basis = await self._basis(form.like, form.data, form.settings.get(BEGINS_WITH.name))
        result = await self._read(form, basis)
        if (run := result.run) is None:
            field, problem = next(iter(result.problems.items()))
            raise InvalidRequestError(f"{field}: {problem}" if field else problem, hint="correct it in the form")
        work = self.as_operator(lambda bus: begin_run(bus, name, run.config, run.sources, first_round=True))
        # This reads and hashes data and model. A separate event loop in a thread keeps the gateway responsive.
        try:
            await asyncio.to_thread(asyncio.run, work)
        except RunRefusedError:
            # The failed run exists, and deleting it must find its upload.
            await self._on_started(name, form)
            raise
        await self._on_started(name, form)
        return JSONResponse({"run": name}, 201)

    async def start_round(self, request: Request) -> Response:
        """Request a round. It begins when the previous round has ended."""
        run = request.path_params["run"]
        wanted = await read_body(request, NewRound)
        created = await self.as_operator(lambda bus: begin_round(bus, RoundStarted(run=run, **wanted.model_dump())))
        if not created:
            return JSONResponse({"said": f"Round {wanted.round} was requested before."})
        return JSONResponse({"said": f"Round {wanted.round} is requested."}, 201)

    async def cancel(self, request: Request) -> Response:
        """Cancel a run."""
        run = request.path_params["run"]
        cancellation = await read_body(request, Cancellation)
        person = request.scope[GRANT].person
        ended = await self.as_operator(lambda bus: cancel_run(bus, run, cancellation.reason, by=person))
        return JSONResponse({"said": f"{run} is {ended.status}."})

    async def problem_of_name(self, name: str) -> str:
        """Return why a new run cannot have this name, or an empty text."""
        if not name:
            # The start then generates one.
            return ""
        try:
            await check_free(self._driver.bus, valid_token(name))
        except MalformedSubjectError as error:
            return error.hint
        except RunNameTakenError:
            was_deleted = await is_deleted(self._driver.bus, name)
            return "the name of a deleted run cannot be used again" if was_deleted else "a run with this name exists"
        return ""

    async def _basis(self, earlier_run: str, upload: str, chosen: str | None) -> Basis:
        """Return what gives a form its data, model and defaults: an upload, else an earlier run, else the sample.

        The result is the upload's folders, the earlier run's start event, or None for the bundled sample.

        Args:
            chosen: the text of the field ``BEGINS_WITH``. The result has this model of the earlier run as its base.

        Raises:
            FedbusError: the earlier run or the upload cannot be found.
            InvalidRequestError: the choice is unknown.
            ModelUnknownError: the choice is the best model, but no model of the run was evaluated.
        """
        if upload:
            return await asyncio.to_thread(self._data.sources, upload)
        if not earlier_run:
            return None
        started = await find_run(self._driver.bus, earlier_run)
        # The form cannot repeat a run whose examples or training code the server does not have.
        check_on_server(started)
        if chosen is None:
            return started
        if chosen not in MODELS:
            raise InvalidRequestError(f"a run cannot start with {chosen!r}", hint=f"choose one of {', '.join(MODELS)}")
        available = await find_models(self._driver.bus, started)
        number = available.pick(MODELS[chosen])
        return started.model_copy(update={"base_model": available.models[number]})

    async def _read(self, form: NewRun, basis: Basis) -> FormResult:
        """Read a form, and add the problems and notices that depend on data, model and labeller.

        Both the check and the start use this, so that they refuse the same forms.
        """
        result = await asyncio.to_thread(read_form, form.settings, basis)
        if result.run is None:
            return result
        if reason := self._liveness.why_unusable(result.run.config.labelling.provider):
            return FormResult(None, {"labelling.provider": reason})
        try:
            if isinstance(basis, RunStarted):
                # Users must not be measured on examples on which the earlier run's model has trained.
                await check_held_back(self._driver.bus, basis, basis.base_model, result.run.config)
            objects = self._driver.bus.objects
            limit = self._driver.settings.max_upload_bytes
            notices = await start_notices(result.run, objects, max_upload=limit)
            await check_start(self._driver.bus, result.run)
        except FedbusError as error:
            return FormResult(None, {"": error.with_hint})
        return FormResult(result.run, notices=notices)

    async def as_operator(self, work: Callable[[Bus], Awaitable[Any]]) -> Any:
        """Do some work with the operator's login. Raise MayNotManageError if the gateway lacks it."""
        async with Bus.connect(self.operators_login(), name="dashboard", wait_s=CONNECT_S) as bus:
            return await work(bus)

    def operators_login(self) -> BusSettings:
        """Return how to connect as the operator. Raise MayNotManageError if the gateway cannot."""
        settings = self._driver.bus.connection.settings
        if not self._driver.settings.may_manage_runs(settings):
            raise MayNotManageError
        if self._password is not None:
            login: Mapping[str, object] = {
                "user": OPERATOR,
                "password": self._password,
                "inbox_prefix": inbox_prefix(OPERATOR),
            }
            settings = settings.model_copy(update=login)
        return settings
