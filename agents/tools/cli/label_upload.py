"""The process that labels held-out photos of an upload: ``python -m fedbus.agents.tools.cli.label_upload``.

The gateway starts it after ``fedbus.agents.gateway.data_worker``, with the same messages. It may have the key of an
API, so it reads only the prepared dataset, and no uploaded file.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.gateway.data_jobs import PREPARED, SUMMARY_FILE, UNLABELLED, Report, Request
from fedbus.agents.gateway.data_worker import LABELLER_OPTION, asking_again, problem_of, serve
from fedbus.agents.labeller.label_images import label_dataset
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.agents.runtime.run_control.data_summary import DataSummary
from fedbus.bus.errors import FedbusError
from fedbus.data.dataset import HELD_OUT

_KEY_BELONGS = " where you start fedbus up or the gateway, or choose another model for the labels"
"""End of the hint for a missing API key."""


def label(request: Request, report: Callable[[Report], None]) -> None:
    """Label the held-out photos with the labeller of the run. Photos without a usable answer are removed."""
    photos = DataSummary.model_validate_json((request.folder / SUMMARY_FILE).read_bytes()).photos
    assert photos is not None
    spec = LabellingSpec.model_validate({"provider": photos.labeller})

    def progress(done: int, total: int) -> None:
        report(Report(is_prepared=True, stage=f"labelling with {spec.model}", done=done, total=total))

    report(Report(is_prepared=True, stage=f"loading {spec.model}"))
    try:
        settings = LabellerSettings()
        if spec.provider == "openai":
            settings.api_key(other_labeller=_KEY_BELONGS)
        folder = request.folder / PREPARED / HELD_OUT
        asyncio.run(label_dataset(folder, spec, settings, progress=progress, drop_unlabelled=True))
    except FedbusError as error:
        question = asking_again(error, LABELLER_OPTION, photos.labellers)
        report(Report(is_prepared=True, problem=problem_of(question, request)))
    else:
        (request.folder / UNLABELLED).unlink()


if __name__ == "__main__":
    serve(label)
