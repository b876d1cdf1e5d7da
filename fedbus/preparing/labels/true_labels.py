"""Find the labels that a person has given the users' photos: in class folders, and by correcting earlier runs."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import PurePosixPath

from fedbus.artifacts.manifest import load_manifest
from fedbus.data.dataset import MANIFEST_NAME, Dataset, load_dataset
from fedbus.data.formats.part_names import WHOLE
from fedbus.data.preparing.folder_layout import parts_of_files
from fedbus.data.true_classes import NO_FOLDER, classes_of_paths, spelling_hint
from fedbus.data.wording import Note, number_of, some_of
from fedbus.labels.corrections import corrections_for
from fedbus.preparing.checks.run_data import examples_of_users
from fedbus.requests.manifest_cache import manifest_in
from fedbus.requests.resolving import PreparedRun
from fedbus.requests.sources import RunSources, TrueLabel


def with_true_labels(run: PreparedRun, note: Note, *, has_own_classes: bool = False) -> PreparedRun:
    """Return the run with a person's labels, if it has photos and a labeller. Raise as ``corrections_for``."""
    sources = run.sources
    if run.config.labelling.provider == "truth" or not isinstance(sources, RunSources):
        return run
    dataset = load_dataset(sources.users, verify=False)
    if dataset.manifest.image is None:
        return run
    has_test_set = (sources.evaluated_on / MANIFEST_NAME).is_file()
    held_out = manifest_in(sources.evaluated_on).entries if has_test_set else ()
    from_folders = labels_of_folders(
        [entry.source for entry in dataset.manifest.entries],
        [entry.source for entry in held_out],
        dataset.classes,
        note,
        has_new_head=load_manifest(sources.artifacts, verify=False).has_new_head,
        counts_always=has_own_classes,
        owners=[entry.user for entry in dataset.manifest.entries],
    )
    corrected = corrections_for(dataset, note)
    true_labels = tuple(
        TrueLabel(index, dataset.classes.index(name), is_reviewed=index not in from_folders)
        for index, name in sorted((from_folders | corrected).items())
    )
    run = replace(run, sources=replace(sources, true_labels=true_labels))
    _note_surplus(run, dataset, note)
    return run


def _note_surplus(run: PreparedRun, dataset: Dataset, note: Note) -> None:
    """Say if the chosen numbers of users and examples have no room for some true labels."""
    sources = run.files
    if not sources.true_labels:
        return
    owned = examples_of_users(dataset, run.config.users, run.config, sources)
    if surplus := {true.photo for true in sources.true_labels}.difference(*owned):
        note(
            f"the users have no room for {len(surplus):,} of the photos that you have labelled; to use them, raise "
            "`users` or `examples_per_user`"
        )


def labels_of_folders(
    files: Sequence[str],
    held_out: Sequence[str],
    classes: Sequence[str],
    note: Note,
    *,
    has_new_head: bool,
    counts_always: bool,
    owners: Sequence[str | None] = (),
) -> dict[int, str]:
    """Return the classes of the training photos in class folders, by their index in ``files``.

    Args:
        held_out: the files of the test set, which show whether a folder ``train`` is a part or a class.
        counts_always: whether the folders count even if no photo is loose.
        owners: the user of each photo, whose folder names no class.
    """
    paths = _below_parts(files, held_out, classes, has_new_head=has_new_head)
    # Among ImageNet's thousand classes, an album can match by chance. Among a person's own classes, it cannot.
    folders = classes_of_paths(paths, classes, owners, is_one_enough=has_new_head)
    labels = {index: folders.labels[path] for index, path in enumerate(paths) if path in folders.labels}
    hint = spelling_hint(folders.others, classes) if has_new_head or labels else ""
    if not labels:
        if hint:
            note(f"no folder of the training photos names a class{hint}")
        return {}
    # With ImageNet's classes, folders may name the things of a sorted set, of which only some are classes.
    has_loose_photos = bool(folders.others) if has_new_head else NO_FOLDER in folders.others
    if not (has_loose_photos or counts_always):
        note(
            "all training photos are in folders, so the labeller labels each of them; to learn the classes of the "
            "folders instead, run fedbus demo without a labeller and without a list of classes"
        )
        return {}
    line = f"class folders give true labels to {number_of(len(labels), 'training photos')}"
    if has_loose_photos:
        line += f", and the other {len(files) - len(labels):,} are loose"
    if other_folders := [name for name in folders.others if name != NO_FOLDER]:
        line += f", also those in folders that name no class ({some_of(other_folders)})"
    note(line + hint)
    return labels


def _below_parts(
    files: Sequence[str], held_out: Sequence[str], classes: Sequence[str], *, has_new_head: bool
) -> list[str]:
    """Return the paths of the photos below their parts. With ImageNet's classes, those beside the parts are loose."""
    parts = parts_of_files([*files, *held_out], classes)
    is_divided = any(parts[file].part != WHOLE for file in files)
    if is_divided and not has_new_head:
        return [PurePosixPath(file).name if parts[file].part == WHOLE else parts[file].rest for file in files]
    return [parts[file].rest for file in files]
