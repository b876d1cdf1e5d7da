"""The process that prepares uploaded data: ``python -m fedbus.agents.tools.dashboard.data_worker``.

It reads a ``JobRequest`` from its standard input, and writes ``JobStatus`` lines to its standard output. Results are
files in the upload's folder. A separate process keeps the gateway responsive, and a file that fills the memory ends
only it.

For photos, it also chooses the model and the labeller of their runs.
"""

from __future__ import annotations

import asyncio
import os
import re
import shlex
import shutil
import sys
import time
from collections.abc import Callable, Coroutine, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path
from typing import Any, TypeVar

from pydantic import TypeAdapter, ValidationError

from fedbus.agents.core.schemas.run_config import EXAMPLE_MODEL
from fedbus.agents.runtime.run_control.data_defaults import ensure_artifacts
from fedbus.agents.runtime.run_control.data_summary import SHOWN_COLUMNS, SMALL_MODEL, PhotoChoices, summarise
from fedbus.agents.runtime.run_control.pretrained_artifacts import DEFAULT_MODEL
from fedbus.agents.tools.dashboard.data_jobs import (
    MODEL,
    PREPARED_FOLDER,
    SOURCE,
    SUMMARY_FILE,
    UNLABELLED_FILE,
    JobProblem,
    JobRequest,
    JobStatus,
)
from fedbus.agents.tools.starting.raw_sources import photo_classes, prepare_raw
from fedbus.agents.tools.starting.request import (
    PreparationListener,
)
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.options import FEW_PHOTOS_MODEL
from fedbus.artifacts.suggested_build import build_command
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.files import write_atomically
from fedbus.bus.process.garbage import collect_rarely
from fedbus.bus.schemas.problems import describe_error
from fedbus.data.errors import PreparationError, QuestionError
from fedbus.data.formats.archives import content_of, is_archive, unpack
from fedbus.data.formats.part_names import TRAIN
from fedbus.data.formats.table_files import has_table, read_table
from fedbus.data.preparing.options import Preparation, SourceOptions, options_of
from fedbus.data.preparing.parts import read_json_parts
from fedbus.data.wording import Progress

T = TypeVar("T")
UNPACKED_FOLDER = "unpacked"
"""Folder of the files of a ZIP archive, until all of them are unpacked."""
REPORT_S = 0.2
"""Seconds between two reports of progress, so that the gateway does not read thousands of them."""
MODEL_OPTION, LABELLER_OPTION = "model", "labeller"
"""Options of the dashboard for photos. The others are fields of ``SourceOptions``."""
TRUTH = "truth"
"""Labeller that takes the names of the photos' folders."""
_CLASSIFIER = "model:"
"""Prefix of labellers that are image classifiers."""
_HUB_NAME = re.compile(r"\w[\w.-]*(/\w[\w.-]*)?")


class UploadListener(PreparationListener):
    """Reports progress to the gateway. ``model`` is the name of the model that is built, or that labels."""

    def __init__(self, report: Callable[[JobStatus], None], model: str | None = None) -> None:
        super().__init__()
        self._report, self._model, self._last = report, model, 0.0

    def progress(self, stage: str, done: int, total: int | None) -> None:
        """Report a count, unless the last report is recent."""
        if done == total or time.monotonic() > self._last + REPORT_S:
            self._last = time.monotonic()
            self._report(JobStatus(stage=stage, done=done, total=total))

    def building(self) -> AbstractContextManager[Callable[[str], None]]:
        """Report each stage of the build."""
        return nullcontext(
            lambda text: self._report(JobStatus(stage=f"downloading and building {self._model}: {text}"))
        )

    def reading(self, preparation: Preparation) -> AbstractContextManager[Progress]:
        """Report the counts of each step."""
        return nullcontext(self.progress)

    def run_labeller(self, work: Callable[[Callable[[int, int], None]], Coroutine[Any, Any, T]]) -> T:
        """Report the count of labelled photos."""
        stage = f"labelling with {self._model}"
        return asyncio.run(
            work(lambda done, total: self._report(JobStatus(is_prepared=True, stage=stage, done=done, total=total)))
        )


def serve(work: Callable[[JobRequest, Callable[[JobStatus], None]], None]) -> None:
    """Do the work for the request on the standard input, and report its progress and its errors."""
    collect_rarely()
    # Libraries may print. Only reports may reach the gateway.
    reports = os.fdopen(os.dup(1), "w", encoding="utf-8")
    os.dup2(2, 1)

    def report(content: JobStatus) -> None:
        # If the gateway has ended, this fails and ends the process.
        reports.write(f"{content.model_dump_json()}\n")
        reports.flush()

    request = JobRequest.model_validate_json(sys.stdin.readline())
    try:
        work(request, report)
    except FedbusError as error:
        report(JobStatus(problem=problem_of(error, request)))


def prepare(request: JobRequest, report: Callable[[JobStatus], None]) -> None:
    """Prepare the data as two datasets, write their summary, and build a model for them.

    Raises:
        FedbusError: the data or the options are unusable.
    """
    chosen = {name: str(request.options.get(name, "")) for name in (MODEL_OPTION, LABELLER_OPTION)}
    options = _read_options({name: value for name, value in request.options.items() if name not in chosen})
    out = request.folder / PREPARED_FOLDER
    for name in (SUMMARY_FILE, MODEL, UNLABELLED_FILE):
        (request.folder / name).unlink(missing_ok=True)
    source, left_out = _source(request.folder, UploadListener(report).progress)
    report(JobStatus(stage="reading the files"))
    photos = None if (classes := photo_classes(source, options)) is None else choose(classes, chosen)
    model = None if photos is None or photos.model == SMALL_MODEL else photos.model
    preparation = Preparation(source, out, name=request.name, **vars(options))
    try:
        has_labels = photos is None or photos.labeller == TRUTH
        prepared, pretrained = prepare_raw(preparation, model, UploadListener(report, model), has_labels=has_labels)
    except ExportError as error:
        raise (error if photos is None else asking_again(error, MODEL_OPTION, photos.models)) from None
    users, held_out = prepared.datasets
    notes = [_without_folder(note, request) for note in prepared.notes]
    notes += [f"{name} in the archive is a link, which was left out" for name in left_out]
    summary = summarise(request.name, users, held_out, notes)
    if users.manifest.table is None and source.is_file() and has_table(source):
        parts = read_json_parts(source, options, lambda sentence: None)
        names = (parts.get(TRAIN) or read_table(source, encoding=options.encoding, sheet=options.sheet)).columns
        summary = summary.model_copy(update={"source_columns": tuple(names)[:SHOWN_COLUMNS]})
    if photos is not None:
        summary = summary.model_copy(update={"photos": photos})
        if photos.labeller != TRUTH:
            (request.folder / UNLABELLED_FILE).touch()
    if pretrained is not None:
        (request.folder / MODEL).symlink_to(pretrained)
    write_atomically(request.folder / SUMMARY_FILE, summary.model_dump_json().encode())
    if pretrained is None:
        _choose_model(prepared.folders[0], request, report)
    elif not (request.folder / UNLABELLED_FILE).exists():
        # Otherwise, the process that labels the held-out photos reports this.
        report(JobStatus(is_prepared=True))


def _choose_model(dataset: Path, request: JobRequest, report: Callable[[JobStatus], None]) -> None:
    """Link the model for the dataset in the upload's folder, or report why there is none.

    It is the default model, that of an earlier preparation or a new one.
    """
    report(JobStatus(is_prepared=True, stage="choosing a model"))
    try:
        artifacts = ensure_artifacts(
            dataset,
            report=lambda line: None,
            stage=lambda text: report(JobStatus(is_prepared=True, stage=f"building a model: {text}")),
        )
    except FedbusError as error:
        command = build_command(dataset, dataset.parent / MODEL)
        if "torch" in sys.modules:
            # PyTorch is installed, so only a model of the operator's choice can help.
            own = ["fedbus", "artifacts", "build", "--model", "FILE.py:FUNCTION", "--train", "full"]
            command = shlex.join([*own, "-o", str(dataset.parent / MODEL)])
        report(JobStatus(is_prepared=True, problem=problem_of(error, request).model_copy(update={"command": command})))
    else:
        (request.folder / MODEL).symlink_to(artifacts)


def _read_options(options: Mapping[str, Any]) -> SourceOptions:
    """Convert options from the dashboard, which have the names of the fields of ``SourceOptions``.

    Raises:
        PreparationError: an option does not exist or has an invalid value.
    """
    # The dashboard may not choose files of the gateway's machine.
    known = {name for name, option in options_of(SourceOptions).items() if not option.is_path}
    if unknown := options.keys() - known:
        raise PreparationError(f"the dashboard has no option {min(unknown)}")
    try:
        return TypeAdapter(SourceOptions).validate_python(dict(options))
    except ValidationError as error:
        raise PreparationError(describe_error(error)) from None


def problem_of(error: FedbusError, request: JobRequest) -> JobProblem:
    """Return an error in the form in which the dashboard gets it."""
    question = {"option": error.option, "choices": error.choices} if isinstance(error, QuestionError) else {}
    message, hint = (_without_folder(text, request) for text in (error.message, error.hint))
    return JobProblem.model_validate({"code": error.code, "message": message, "hint": hint, **question})


def _without_folder(text: str, request: JobRequest) -> str:
    """Replace paths on the gateway's machine by those on the uploader's device."""
    source = str(request.folder / SOURCE)
    return text.replace(f"{source}/", "").replace(source, request.name)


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


def choose(classes: Sequence[str], chosen: Mapping[str, str]) -> PhotoChoices:
    """Return the chosen model and labeller, or defaults that suit photos whose folders name these classes.

    Raises:
        QuestionError: a choice is impossible.
    """
    labellers = (*((TRUTH,) if classes else ()), f"{_CLASSIFIER}{EXAMPLE_MODEL}", "openai")
    models = (*((SMALL_MODEL, FEW_PHOTOS_MODEL) if classes else ()), DEFAULT_MODEL)
    labeller = chosen[LABELLER_OPTION] or labellers[0]
    # An image classifier can only name its own classes, which DEFAULT_MODEL has, too.
    model = chosen[MODEL_OPTION] or (DEFAULT_MODEL if labeller.startswith(_CLASSIFIER) else models[0])
    if labeller == TRUTH and not classes:
        raise asking_again("no folders name the classes of these photos", LABELLER_OPTION, labellers)
    if labeller not in (TRUTH, "openai"):
        _check_name(labeller.removeprefix(_CLASSIFIER), LABELLER_OPTION, labellers)
    if model == SMALL_MODEL and not classes:
        raise asking_again("a small model needs a folder of photos for each class", MODEL_OPTION, models)
    if model == FEW_PHOTOS_MODEL and labeller != TRUTH:
        raise asking_again("this model learns only from the names of the photos' folders", MODEL_OPTION, models)
    if model != SMALL_MODEL:
        _check_name(model, MODEL_OPTION, models)
    return PhotoChoices(model=model, labeller=labeller, models=models, labellers=labellers)


def _check_name(model: str, option: str, choices: tuple[str, ...]) -> None:
    """Check that this is the name of a model on the hub. The dashboard may not choose files of the gateway's machine.

    Raises:
        QuestionError: it is not.
    """
    if not _HUB_NAME.fullmatch(model) or Path(model).exists():
        raise asking_again(f"{model} is not the name of a model on the Hugging Face hub", option, choices)


def asking_again(problem: FedbusError | str, option: str, choices: tuple[str, ...]) -> QuestionError:
    """Return a problem as a question, so that the dashboard shows it at the option that can solve it."""
    if isinstance(problem, FedbusError):
        problem = f"{problem.message}; {problem.hint}" if problem.hint else problem.message
    return QuestionError(problem, hint="", option=option, choices=choices)


if __name__ == "__main__":
    serve(prepare)
