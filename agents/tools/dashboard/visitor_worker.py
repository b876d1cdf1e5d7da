"""Build the model of a run with visitors into the cache, in a process beside the gateway. See ``data_jobs``."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager, closing, nullcontext

from fedbus.agents.tools.dashboard.data_jobs import JobRequest, JobStatus
from fedbus.agents.tools.dashboard.data_worker import UploadListener, serve
from fedbus.agents.tools.dashboard.visitor_form import VisitorForm
from fedbus.agents.tools.starting.preparer import RunPreparer


class _StageListener(UploadListener):
    def building(self) -> AbstractContextManager[Callable[[str], None]]:
        return nullcontext(lambda stage: self._report(JobStatus(stage=stage)))


def build(request: JobRequest, report: Callable[[JobStatus], None]) -> None:
    """Prepare the run of the form in ``request.options``, without starting it."""
    with closing(RunPreparer(_StageListener(report))) as preparer:
        preparer.prepare(VisitorForm.model_validate(request.options).request())
    report(JobStatus(is_prepared=True))


if __name__ == "__main__":
    serve(build)
