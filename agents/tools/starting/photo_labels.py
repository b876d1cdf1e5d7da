"""Make sure that the photos of a new run have labels, and label the held-out ones, on which models are evaluated.

Labels come from the files themselves (the provider "truth"), or from a *labeller*, which is a larger model or an API.
Labelling is a step of its own. The dashboard runs it in another process, so that no process has both the uploaded files
and the key of an API. A ``listener`` shows the progress to the operator.
"""

from __future__ import annotations

from pathlib import Path

from fedbus.agents.core.schemas.run_config import EXAMPLE_MODEL, LabellingSpec
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.agents.runtime.run_control.pretrained_artifacts import DEFAULT_MODEL
from fedbus.agents.tools.starting.listener import PreparationListener
from fedbus.data.class_names import labels_in
from fedbus.data.dataset import DatasetManifest, load_dataset
from fedbus.data.errors import PreparationError


def check_labels(dataset: DatasetManifest, labelling: LabellingSpec) -> None:
    """Raise PreparationError if photos have no labels, and the run lacks a labeller or a model that names classes."""
    has_labeller = labelling.provider != "truth"
    if dataset.image is None:
        # The examples are not photos.
        return
    # A labeller chooses among the dataset's classes. Without one, the photos need labels of their own.
    classes = dataset.classes if has_labeller else labels_in(dataset.images)
    if not classes:
        raise PreparationError(
            f"the photos of {dataset.name} have no labels",
            hint=f"use a folder for each class, or both `sources.model={DEFAULT_MODEL}` and "
            f"`labelling.provider=model:{EXAMPLE_MODEL}`",
        )


def label_held_out(folder: Path, labelling: LabellingSpec, listener: PreparationListener) -> None:
    """Label a dataset with a run's labeller, and remove the examples without a label. Raise as ``label_dataset``."""
    # Imported here, because the client of the API takes seconds to import.
    from fedbus.agents.labeller.label_images import label_dataset, why_unlabelled

    settings = LabellerSettings()
    total = len(load_dataset(folder, verify=False))
    labelled = listener.run_labeller(
        lambda progress: label_dataset(folder, labelling, settings, progress=progress, drop_unlabelled=True)
    )
    if labelled < total:
        line = f"{total - labelled} of {total} held-out examples got no label, and are left out"
        reason = why_unlabelled(labelling, settings)
        listener.note(f"{line} ({reason})" if reason else line)
