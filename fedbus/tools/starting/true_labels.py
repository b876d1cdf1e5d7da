"""Find the labels that a person has given the users' photos: in class folders, and by correcting earlier runs."""

from __future__ import annotations

from dataclasses import replace

from fedbus.artifacts.manifest import load_manifest
from fedbus.data.dataset import DatasetManifest, load_dataset
from fedbus.data.true_classes import NO_FOLDER, classes_of_folders, spelling_hint
from fedbus.data.wording import Note, number_of, some_of
from fedbus.tools.review.corrections import corrections_for
from fedbus.tools.run_control.resolving import PreparedRun
from fedbus.tools.run_control.run_sources import RunSources, TrueLabel


def with_true_labels(run: PreparedRun, note: Note) -> PreparedRun:
    """Return the run with a person's labels, if it has photos and a labeller. Raise as ``corrections_for``."""
    sources = run.sources
    if run.config.labelling.provider == "truth" or not isinstance(sources, RunSources):
        return run
    dataset = load_dataset(sources.users, verify=False)
    if dataset.manifest.image is None:
        return run
    has_new_head = load_manifest(sources.artifacts, verify=False).has_new_head
    from_folders = labels_of_folders(dataset.manifest, note, has_new_head=has_new_head)
    corrected = corrections_for(dataset, note)
    true_labels = tuple(
        TrueLabel(index, dataset.classes.index(name), is_reviewed=index not in from_folders)
        for index, name in sorted((from_folders | corrected).items())
    )
    return replace(run, sources=replace(sources, true_labels=true_labels))


def labels_of_folders(dataset: DatasetManifest, note: Note, *, has_new_head: bool) -> dict[int, str]:
    """Return the classes of the photos in class folders, by index, if there are also loose photos."""
    # Among ImageNet's thousand classes, an album can match by chance. Among a person's own classes, it cannot.
    folders = classes_of_folders(dataset, is_one_enough=has_new_head)
    if not folders.labels:
        return {}
    # With ImageNet's classes, folders may name the things of a sorted set, of which only some are classes.
    has_loose_photos = bool(folders.others) if has_new_head else NO_FOLDER in folders.others
    if not has_loose_photos:
        note(
            "all training photos are in folders, so the labeller labels each of them; to learn the classes of the "
            "folders instead, run fedbus demo without a labeller and without a list of classes"
        )
        return {}
    sorted_photos = number_of(len(folders.labels), "training photos")
    loose = len(dataset.entries) - len(folders.labels)
    hint = spelling_hint(folders.others, dataset.classes)
    other_folders = [name for name in folders.others if name != NO_FOLDER]
    where = f", also those in folders that name no class ({some_of(other_folders)})" if other_folders else ""
    note(f"class folders give true labels to {sorted_photos}, and the other {loose:,} are loose{where}{hint}")
    entries = enumerate(dataset.entries)
    return {index: folders.labels[entry.id] for index, entry in entries if entry.id in folders.labels}
