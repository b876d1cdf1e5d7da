"""Prepare what ``fedbus demo`` needs from files as people have them: a dataset, a model and held-out labels."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from functools import partial
from pathlib import Path

import typer

from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.agents.runtime.run_control.data_preparation import prepare_data
from fedbus.agents.runtime.run_control.pretrained_artifacts import pretrained_artifacts
from fedbus.agents.tools.cli.console import console, errors
from fedbus.agents.tools.cli.data_messages import (
    prepare_command,
    print_line,
    print_prepared,
    print_summary,
    progress_of_steps,
)
from fedbus.agents.tools.cli.interruption import INTERRUPTED, until_interrupted
from fedbus.agents.tools.cli.progress_bar import stages
from fedbus.data.class_names import labels_in
from fedbus.data.dataset import HELD_OUT, JOURNAL_NAME, MANIFEST_NAME, USERS, load_dataset
from fedbus.data.errors import PreparationError
from fedbus.data.images.decoding import image_suffixes
from fedbus.data.preparing.class_folders import folder_sources
from fedbus.data.preparing.options import HELD_OUT_SHARE, Preparation


def is_prepared(data: Path) -> bool:
    """Return whether a folder has a dataset, or two that were prepared together."""
    names = (MANIFEST_NAME, JOURNAL_NAME, f"{USERS}/{MANIFEST_NAME}")
    return any((data / name).is_file() for name in names)


def prepare_source(source: Path, out: Path, *, model: str | None, has_labels: bool, seed: int) -> dict[str, Path]:
    """Convert a table, photos or texts into two datasets below ``out``, and build the model if one is named.

    Return their folders as the table ``sources`` of a run's settings.

    Args:
        model: name of an image classifier on the Hugging Face hub, or a folder with one.
        has_labels: whether the labels are those of the source, such as the names of the photos' folders. The model then
            gets a new head for them. Otherwise a labeller finds them among the model's own classes.
        seed: random seed for the choice of the held-out examples.

    Raises:
        FedbusError: the model cannot be built, or the source cannot be read or does not fit it.
    """
    artifacts = None
    if model is not None:
        if source.is_dir() and not any(path.suffix.lower() in image_suffixes() for path in source.rglob("*")):
            raise PreparationError(f"{source} has no photos", hint="leave out --model for other data")
        classes = _classes_of(source) if has_labels else None
        with stages() as stage:
            artifacts = pretrained_artifacts(model, classes, report=_print, stage=stage)
    request = Preparation(
        source, out, model=artifacts, default_share=HELD_OUT_SHARE, seed=seed, for_new_model=model is None
    )
    with progress_of_steps() as show:
        prepared = prepare_data(request, progress=show)
    if has_labels:
        print_prepared(prepared)
    else:
        for manifest, folder in zip(prepared.manifests, prepared.folders, strict=True):
            print_summary(manifest, folder, with_labels=False)
    if notes := [note for note in prepared.notes if "--split" in note or "--user " in note]:
        for note in () if has_labels else notes:
            print_line(note)
        command = prepare_command(
            replace(
                request,
                out=Path("DIR"),
                held_out=HELD_OUT_SHARE,
                for_new_model=request.for_new_model and source.is_dir(),
            )
        )
        print_line(f"To change what is held out, add the option to this command, and use --data DIR/{USERS}:")
        print_line(f"  {command}")
    return {"data": out / USERS, **({"artifacts": artifacts} if artifacts else {})}


def label_held_out(users: Path, labelling: LabellingSpec) -> float:
    """Label the held-out examples beside the users' dataset with the run's labeller. Return the labelled share.

    Raises:
        FedbusError: the labeller cannot label them.
        typer.Exit: the operator interrupted it.
    """
    # Imported here, because the client of the API takes seconds to import.
    from fedbus.agents.labeller.label_images import label_dataset, why_unlabelled

    folder, settings = users.parent / HELD_OUT, LabellerSettings()
    total = len(load_dataset(folder, verify=False))
    # An image classifier may have to be downloaded first.
    with progress_of_steps(at_first="starting the labeller") as show:
        progress = partial(show, f"labelling {HELD_OUT}")
        work = label_dataset(folder, labelling, settings, progress=progress, drop_unlabelled=True)
        labelled = asyncio.run(until_interrupted(work))
    if labelled is None:
        errors.print("interrupted; all labels so far are kept. Type the same command to continue", soft_wrap=True)
        raise typer.Exit(INTERRUPTED)
    if labelled < total:
        line = f"{total - labelled} of {total} held-out examples got no label, and are left out"
        _print(f"{line} ({why})" if (why := why_unlabelled(labelling, settings)) else line)
    return labelled / total


def _classes_of(source: Path) -> tuple[str, ...] | None:
    """Return the classes that folders of photos name, or None if there are none."""
    return labels_in(folder_sources(source)) or None if source.is_dir() else None


def _print(line: str) -> None:
    console.print(line, soft_wrap=True)
