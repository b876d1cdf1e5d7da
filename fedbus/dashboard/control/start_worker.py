"""The process that carries out a form whose run needs a pretrained model. ``built_runs.py`` queues it as a job.

This process builds the model. It also starts the run, because that loads the model and would block the gateway for
seconds.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import AbstractContextManager, closing, nullcontext

from pydantic import TypeAdapter

from fedbus.bus.broker.settings import BusSettings
from fedbus.bus.client import Bus
from fedbus.dashboard.forms.sites import SiteForm
from fedbus.dashboard.forms.visitors import VisitorForm
from fedbus.dashboard.uploads.jobs import JobRequest, JobStatus
from fedbus.dashboard.uploads.worker_process import UploadListener, serve
from fedbus.preparing.preparer import RunPreparer
from fedbus.preparing.sites.adapting import adapted_to_sites
from fedbus.requests.resolving import PreparedRun
from fedbus.runs.lookup import CONNECT_S
from fedbus.starting.begin import Starter, begin_run


class _StageListener(UploadListener):
    """Reports the stages of the build without the name of the model, which the form does not ask for."""

    def building(self) -> AbstractContextManager[Callable[[str], None]]:
        """Provide the function that receives each stage."""
        return nullcontext(lambda stage: self._report(JobStatus(stage=stage)))


def start(request: JobRequest, report: Callable[[JobStatus], None]) -> None:
    """Start a run and its first round. The options are the ``form``, the login at the ``broker``, and ``by`` whom."""
    options = request.options
    form = TypeAdapter[VisitorForm | SiteForm](VisitorForm | SiteForm).validate_python(options["form"])
    with closing(RunPreparer(_StageListener(report))) as preparer:
        run = preparer.prepare(form.request())
        report(JobStatus(is_prepared=True))
        asyncio.run(_begin(BusSettings(**options["broker"]), form.name, run, Starter(options["by"])))


async def _begin(login: BusSettings, name: str, run: PreparedRun, starter: Starter) -> None:
    async with Bus.connect(login, name="dashboard", wait_s=CONNECT_S) as bus:
        run, _ = await adapted_to_sites(bus, run)
        await begin_run(bus, name, run.config, run.sources, first_round=True, starter=starter)


if __name__ == "__main__":
    serve(start)
