"""The process that labels held-out photos of an upload: ``python -m fedbus.dashboard.uploads.label_worker``.

The gateway starts this process after ``prepare_worker.py`` has prepared the photos. The process may hold an API key,
so it reads only the prepared dataset, and no untrusted uploaded file.
"""

from __future__ import annotations

from collections.abc import Callable

from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.labeller.providers import check_provider
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.artifacts.class_texts import class_descriptions
from fedbus.artifacts.manifest import load_manifest
from fedbus.bus.errors import FedbusError
from fedbus.dashboard.uploads.jobs import MODEL, PREPARED_FOLDER, SUMMARY_FILE, UNLABELLED_FILE, JobRequest, JobStatus
from fedbus.dashboard.uploads.photo_choices import LABELLER_OPTION, asking_again
from fedbus.dashboard.uploads.worker_process import UploadListener, problem_of, serve
from fedbus.data.dataset import HELD_OUT
from fedbus.preparing.datasets.summary import DataSummary
from fedbus.preparing.labels.photo_labels import label_held_out

_KEY_BELONGS = " where you start fedbus up or the gateway, or choose another model for the labels"
"""End of the hint for a missing API key."""


def label(request: JobRequest, report: Callable[[JobStatus], None]) -> None:
    """Label the held-out photos with the labeller of the run. Photos without a usable raw label are removed."""
    photos = DataSummary.model_validate_json((request.folder / SUMMARY_FILE).read_bytes()).photos
    assert photos is not None
    spec = LabellingSpec.model_validate({"provider": photos.labeller})
    report(JobStatus(is_prepared=True, stage=f"loading {spec.model}"))
    try:
        if spec.provider == "openai":
            # This only raises an error if the key is missing, with a hint that suits the dashboard.
            LabellerSettings().api_key(other_labeller=_KEY_BELONGS)
        elif spec.provider == "model":
            check_provider(spec.provider, LabellerSettings(), model=spec.model)
        descriptions = {}
        if photos.has_own_classes:
            descriptions = class_descriptions(load_manifest(request.folder / MODEL, verify=False))
        held_out = request.folder / PREPARED_FOLDER / HELD_OUT
        label_held_out(held_out, spec, UploadListener(report, spec.model), descriptions=descriptions)
    except FedbusError as error:
        # The dashboard shows the error at its option for the labeller, together with the other choices.
        question = asking_again(error, LABELLER_OPTION, photos.labellers)
        report(JobStatus(is_prepared=True, problem=problem_of(question, request)))
    else:
        (request.folder / UNLABELLED_FILE).unlink()


if __name__ == "__main__":
    serve(label)
