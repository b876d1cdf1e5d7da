"""Make sure that the photos of a new run have labels, and label the held-out ones.

Labelling is a step of its own. The dashboard runs it in another process, so that no process has both the uploaded files
and the key of an API.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

from fedbus.agents.core.labels.image_size import small_images_warning
from fedbus.agents.core.schemas.run_config import CONVNEXT, OWN_LABELLER, LabellingSpec
from fedbus.agents.labeller.label_images import label_dataset, measure_labeller, why_unlabelled
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.data.class_names import labels_in
from fedbus.data.dataset import DatasetManifest, load_dataset, write_labels
from fedbus.data.errors import PreparationError
from fedbus.data.true_classes import FolderClasses, classes_of_folders, spelling_hint
from fedbus.data.wording import Note, some_of
from fedbus.preparing.listener import PreparationListener
from fedbus.preparing.models.pretrained import DEFAULT_MODEL
from fedbus.requests.manifest_cache import manifest_in
from fedbus.requests.resolving import PreparedRun
from fedbus.requests.sources import RunSources

_SHOWN_FOLDERS = 10


def check_labels(dataset: DatasetManifest, labelling: LabellingSpec) -> None:
    """Raise PreparationError if photos have no labels, and the run lacks a labeller or a model that names classes."""
    has_labeller = labelling.provider != "truth"
    if dataset.image is None:
        # The examples are not photos.
        return
    # A labeller chooses among the dataset's classes. Without one, the photos need labels of their own.
    classes = dataset.classes if has_labeller else labels_in(dataset.entries)
    if not classes:
        raise PreparationError(
            f"the photos of {dataset.name} have no labels",
            hint=f"use a folder for each class, or both `sources.model={DEFAULT_MODEL}` and "
            f"`labelling.provider=model:{CONVNEXT}`; or name your own classes with `sources.classes`",
        )


def note_crop(run: PreparedRun, note: Note) -> None:
    """Say if a labeller will see only a part of each photo, because the dataset has the model's crop."""
    if run.config.labelling.provider == "truth" or not isinstance(run.sources, RunSources):
        return
    dataset = manifest_in(run.sources.users)
    if dataset.resizing.shortest_edge is not None:
        note(
            f"{dataset.name} has only the centre of each photo, so the labeller misses what lies near the edges; "
            "to keep the whole photos, start from their folder and the model's name"
        )


def download_labeller(labelling: LabellingSpec, listener: PreparationListener) -> None:
    """Download the model of a local labeller with its progress. The labeller itself would do that in silence."""
    if labelling.provider != "model":
        return
    # Imported here, because the client of the hub loads slowly.
    from fedbus.artifacts.sources.hub import download_weights

    with listener.building() as stage:
        download_weights(labelling.model, stage)


def label_held_out(
    folder: Path,
    labelling: LabellingSpec,
    listener: PreparationListener,
    *,
    descriptions: Mapping[str, str] | None = None,
) -> None:
    """Label a held-out dataset, and remove the examples without a label. Raise as ``label_dataset``.

    If its folders name classes, these are the labels, and the run's labeller is only measured against them. The
    caller has checked the labeller with ``check_provider``.
    """
    if labelling.provider == OWN_LABELLER:
        _label_by_folders(folder, listener)
        return
    download_labeller(labelling, listener)
    settings = LabellerSettings()
    manifest = load_dataset(folder, verify=False).manifest
    total = len(manifest.entries)
    if labelling.provider == "openai" and (warning := small_images_warning(manifest.image)):
        listener.note(warning)
    folders = classes_of_folders(manifest)
    if note := _note_on_folders(folders, total, manifest.classes):
        listener.note(note)
    if folders.labels:
        listener.run_labeller(
            lambda progress: measure_labeller(
                folder, folders.labels, labelling, settings, progress=progress, descriptions=descriptions
            )
        )
        return
    labelled = listener.run_labeller(
        lambda progress: label_dataset(
            folder, labelling, settings, progress=progress, drop_unlabelled=True, descriptions=descriptions
        )
    )
    if labelled < total:
        line = f"{total - labelled} of {total} test examples got no label, and are left out"
        reason = why_unlabelled(labelling, settings)
        listener.note(f"{line} ({reason})" if reason else line)


def _label_by_folders(folder: Path, listener: PreparationListener) -> None:
    """Give held-out photos the classes of their folders, for a labeller that cannot be asked before the run."""
    dataset = load_dataset(folder)
    folders = classes_of_folders(dataset.manifest)
    if folders.labels:
        listener.note(_note_on_folders(folders, len(dataset), dataset.classes))
        write_labels(dataset, folders.labels, dataset.classes, drop_unlabelled=True)
    elif any(entry.label is None for entry in dataset.manifest.entries):
        raise PreparationError(
            "the test photos have no labels, and your own labeller labels only those of the users",
            hint="sort some photos into a folder for each class, and pass them as `sources.held_out`",
        )


def _note_on_folders(folders: FolderClasses, total: int, classes: Sequence[str]) -> str:
    """Say which held-out photos have true classes, or return "" if no folder names a class."""
    if not folders.matching:
        return ""
    if not folders.labels:
        return (
            f"too few test folders name a class ({some_of(folders.matching)}), so models are compared with the "
            "labeller; for their true accuracy, name the folders after the classes"
        )
    note = f"{len(folders.labels):,} test photos have their true classes from their folders"
    if folders.others:
        note += (
            f"; left out: {total - len(folders.labels):,} whose folders name no class or several "
            f"({some_of(folders.others, _SHOWN_FOLDERS)}). A folder counts if it is spelt like its class"
        )
    return note + spelling_hint(folders.others, classes)
