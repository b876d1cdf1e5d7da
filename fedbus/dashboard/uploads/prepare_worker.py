"""The process that prepares uploaded data: ``python -m fedbus.dashboard.uploads.prepare_worker``.

A separate process keeps the gateway responsive, and a file that fills the memory ends only this process.

Photos that need labels from a model go on to ``label_worker.py``.
"""

from __future__ import annotations

import shlex
import shutil
import sys
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from pydantic import TypeAdapter, ValidationError

from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.suggested_build import build_command
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.files import write_atomically
from fedbus.bus.schemas.problems import describe_error
from fedbus.dashboard.forms.advice import for_form
from fedbus.dashboard.uploads.jobs import (
    MODEL,
    PREPARED_FOLDER,
    SOURCE,
    SUMMARY_FILE,
    UNLABELLED_FILE,
    JobRequest,
    JobStatus,
)
from fedbus.dashboard.uploads.photo_choices import (
    CLASSES_OPTION,
    MODEL_OPTION,
    PHOTO_OPTIONS,
    TRUTH,
    asking_again,
    choose,
    typed_classes,
)
from fedbus.dashboard.uploads.worker_process import UploadListener, problem_of, serve, without_folder
from fedbus.data.errors import PreparationError
from fedbus.data.formats.archives import content_of, is_archive, unpack
from fedbus.data.formats.part_names import TRAIN
from fedbus.data.formats.table_files import has_table, read_table
from fedbus.data.preparing.json_parts import read_json_parts
from fedbus.data.preparing.options import Preparation, SourceOptions, options_of
from fedbus.data.wording import Progress
from fedbus.preparing.datasets.summary import SHOWN_COLUMNS, SMALL_MODEL, DataSummary, summarise
from fedbus.preparing.models.default import ensure_artifacts
from fedbus.preparing.raw_sources import photo_classes, prepare_raw

UNPACKED_FOLDER = "unpacked"
"""Folder of the files of a ZIP archive, until all of them are unpacked."""


def prepare(request: JobRequest, report: Callable[[JobStatus], None]) -> None:
    """Prepare the data as two datasets, write their summary, and build a model for them.

    Raises:
        FedbusError: the data or the options are unusable.
    """
    # Three options choose the model, the labeller and the classes for photos. All others say how to read the files.
    chosen = {name: str(request.options.get(name, "")) for name in PHOTO_OPTIONS}
    options = _read_options({name: value for name, value in request.options.items() if name not in chosen})
    out = request.folder / PREPARED_FOLDER
    # An upload can be prepared again with other options, so earlier results have to go.
    for name in (SUMMARY_FILE, MODEL, UNLABELLED_FILE):
        (request.folder / name).unlink(missing_ok=True)
    source, left_out = _source(request.folder, UploadListener(report).progress)
    report(JobStatus(stage="reading the files"))
    own_classes = typed_classes(chosen[CLASSES_OPTION])
    if own_classes:
        options = replace(options, known_classes=own_classes.names)
    # Both ``classes`` and ``photos``, the checked choice of model and labeller, are None unless the data are photos.
    classes = photo_classes(source, options)
    photos = None if classes is None else choose(classes, chosen)
    if own_classes and photos is None:
        raise asking_again("only a folder of photos can get your own classes; empty this field", CLASSES_OPTION, ())
    has_labels = photos is None or photos.labeller == TRUTH

    preparation = Preparation(source, out, name=request.name, **vars(options))
    # Only a pretrained model is built together with the data. ``_choose_model`` provides the small one afterwards.
    model = None
    if photos is not None and photos.model != SMALL_MODEL:
        model = photos.model
    try:
        prepared, pretrained = prepare_raw(
            preparation, model, UploadListener(report, model), has_labels=has_labels, classes=own_classes
        )
    except ExportError as error:
        if photos is None:
            raise
        # The chosen model cannot be built. The dashboard shows the error at that option, with the other choices.
        raise asking_again(error, MODEL_OPTION, photos.models) from None

    users, held_out = prepared.datasets
    notes = [*prepared.notes, *(f"{name} in the archive is a link, which was left out" for name in left_out)]
    summary = summarise(request.name, users, held_out, notes).model_copy(update={"photos": photos})
    summary = _worded_for_form(summary, request)
    # A table of texts or images has no schema of columns in its manifest, so the names come from the file.
    if users.manifest.table is None and source.is_file() and has_table(source):
        summary = summary.model_copy(update={"source_columns": _column_names(source, options)})

    if not has_labels:
        (request.folder / UNLABELLED_FILE).touch()
    if pretrained is not None:
        (request.folder / MODEL).symlink_to(pretrained)
    write_atomically(request.folder / SUMMARY_FILE, summary.model_dump_json().encode())
    if pretrained is None:
        users_folder = prepared.folders[0]
        _choose_model(users_folder, request, report)
    elif not (request.folder / UNLABELLED_FILE).exists():
        # If the photos still need labels, ``label_worker.py`` sends this status instead.
        report(JobStatus(is_prepared=True))


def _worded_for_form(summary: DataSummary, request: JobRequest) -> DataSummary:
    reworded = partial(for_form, has_columns=bool(summary.columns))
    findings = (finding.model_copy(update={"advice": reworded(finding.advice)}) for finding in summary.findings)
    notes = (reworded(without_folder(note, request)) for note in summary.notes)
    return summary.model_copy(update={"notes": tuple(notes), "findings": tuple(findings)})


def _column_names(source: Path, options: SourceOptions) -> tuple[str, ...]:
    """Return the columns of a table of texts or images, so that the dashboard can offer another choice among them."""
    # A JSON file can contain a training part and a test part. Any other file is one table.
    parts = read_json_parts(source, options, lambda sentence: None)
    table = parts.get(TRAIN) or read_table(source, encoding=options.encoding, sheet=options.sheet)
    return tuple(table.columns)[:SHOWN_COLUMNS]


def _choose_model(dataset: Path, request: JobRequest, report: Callable[[JobStatus], None]) -> None:
    """Link the model for the dataset in the upload's folder, or report why there is none.

    It is the default model, that of an earlier preparation or a new one.
    """
    report(JobStatus(is_prepared=True, stage="choosing a model"))
    try:
        artifacts = ensure_artifacts(
            dataset,
            report=lambda line: None,
            stage=lambda text: report(JobStatus(is_prepared=True, stage=text)),
        )
    except FedbusError as error:
        # The dashboard shows a command with which the operator can build a model by hand.
        command = build_command(dataset, dataset.parent / MODEL)
        if "torch" in sys.modules:
            # PyTorch was imported, so the build did not fail for lack of it, and the same command would fail again.
            # Suggest a custom model instead.
            words = ["fedbus", "artifacts", "build", "--model", "FILE.py:FUNCTION", "--train", "full"]
            command = shlex.join([*words, "-o", str(dataset.parent / MODEL)])
        report(JobStatus(is_prepared=True, problem=problem_of(error, request).model_copy(update={"command": command})))
    else:
        (request.folder / MODEL).symlink_to(artifacts)


def _read_options(options: Mapping[str, Any]) -> SourceOptions:
    """Convert options from the dashboard, which have the names of the fields of ``SourceOptions``.

    Raises:
        PreparationError: an option does not exist or has an invalid value.
    """
    # The dashboard may not choose files of the gateway's machine.
    allowed = {name for name, option in options_of(SourceOptions).items() if not option.is_path}
    if unknown := options.keys() - allowed:
        raise PreparationError(f"the dashboard has no option {min(unknown)}")
    try:
        return TypeAdapter(SourceOptions).validate_python(dict(options))
    except ValidationError as error:
        raise PreparationError(describe_error(error)) from None


def _source(folder: Path, progress: Progress) -> tuple[Path, tuple[str, ...]]:
    """Return the file or folder to prepare, and the names of links in an archive.

    An archive is unpacked the first time, and then replaces the uploaded file.
    """
    source = content_of(folder / SOURCE)
    if not is_archive(source):
        return source, ()
    unpacked = folder / UNPACKED_FOLDER
    # An earlier attempt may have been interrupted.
    shutil.rmtree(unpacked, ignore_errors=True)
    result = unpack(source, unpacked, progress=progress)
    shutil.rmtree(folder / SOURCE)
    unpacked.rename(folder / SOURCE)
    return content_of(folder / SOURCE), result.left_out


if __name__ == "__main__":
    serve(prepare)
