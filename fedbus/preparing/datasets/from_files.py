"""Prepare datasets from files as people have them.

The steps are: unpack archives, read the source, encode and split its examples, check them, and write them. A model
(``--artifacts``) or an *earlier* dataset (``--like``) can prescribe their form. Images take their own path after
reading, in ``images.py``.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import numpy as np

from fedbus.artifacts.example_form import form_of
from fedbus.artifacts.manifest import TOKENIZER, load_manifest
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.outputs import together
from fedbus.bus.process.temporary_folders import temporary_folder
from fedbus.data.checks.check import check_examples
from fedbus.data.errors import PreparationError
from fedbus.data.examples import Examples, standardise, write_examples
from fedbus.data.findings import Finding
from fedbus.data.formats.archives import is_archive, unpack
from fedbus.data.formats.text_files import Texts
from fedbus.data.images.image_sources import ImageSource, origin_of
from fedbus.data.phrases import ColumnsNote, before_advised_file
from fedbus.data.preparing.conversion import examples_of
from fedbus.data.preparing.earlier import EarlierDataset, read_earlier
from fedbus.data.preparing.options import Preparation
from fedbus.data.preparing.related import related_examples, with_person_numbers, without_related
from fedbus.data.preparing.sources import read_sources
from fedbus.data.preparing.text_examples import LabelledTexts
from fedbus.data.sites.persons import find_persons
from fedbus.data.splits import note_common_users
from fedbus.data.tables.schema import ContinuousLabel
from fedbus.data.tables.table import Table
from fedbus.data.wording import Note, Progress, some_of
from fedbus.preparing.datasets.folder import (
    PreparedData,
    check_dataset_folders,
    dataset_folders,
    dataset_name,
    remove_other_layout,
)
from fedbus.preparing.datasets.half_order import half_order
from fedbus.preparing.datasets.images import prepare_images

_LARGE_VALUE = 10
"""Values of this size slow training down. Standardised ones are rarely larger."""
_SHOWN_INPUTS = 20
"""Most inputs that a note names. Each category of a column is an input."""
_SHOWN_COLUMNS = 50
"""Most columns that the note names instead, if there are more inputs."""


Divide = Callable[[Sequence[ImageSource], Sequence[ImageSource]], Sequence[list[ImageSource]]]
"""Takes all photos of a source and those of a held-out source. Returns the photos to train on and to hold out."""


def prepare_data(
    request: Preparation, *, progress: Progress = lambda label, done, total: None, divide: Divide | None = None
) -> PreparedData:
    """Read a source and write it as a dataset. An existing dataset is replaced once the new examples could be read.

    ``divide`` decides on the sides of photos in folders, unless an option does.

    Raises PreparationError, TableError, TextError or another FedbusError if the source cannot be read or does not fit
    the options or the model. Raises QuestionError if the source can be read in several ways.
    """
    check_dataset_folders(request.out)
    with ExitStack() as stack:
        source = request.source
        held_out = request.held_out
        if isinstance(source, Path) and is_archive(source):
            source = _unpack(source, stack, progress)
        if isinstance(held_out, Path) and is_archive(held_out):
            held_out = _unpack(held_out, stack, progress)

        def advice(text: str) -> str:
            # ``source`` is another object only if it was unpacked above.
            is_unpacked = source is not request.source
            return _without_unpacked_path(text) if is_unpacked else text

        try:
            unpacked = replace(request, source=source, held_out=held_out, name=dataset_name(request))
            prepared = _prepare(unpacked, progress, divide)
            if again := _with_found_persons(unpacked, prepared.manifests[0].findings):
                prepared = _prepare(again, progress, divide)
        except FedbusError as error:
            if advice(error.hint) == error.hint:
                raise
            raise type(error)(error.message, hint=advice(error.hint)) from None
        return replace(prepared, notes=tuple(map(advice, prepared.notes)))


def _with_found_persons(request: Preparation, findings: Sequence[Finding]) -> Preparation | None:
    """Return a request that holds out whole persons, if the checks have recognised some by their alike examples."""
    words = next((finding.options for finding in findings if finding.kind == "persons"), ())
    advised = dict(zip(words[::2], words[1::2], strict=True))
    # A source that came divided keeps its parts.
    if not advised or "--held-out" in advised:
        return None
    if "--user-pattern" not in advised:
        return replace(request, person_column=advised["--user"])
    if request.user or request.speaker:
        return None
    return replace(request, user=advised.get("--user"), speaker=advised["--user-pattern"])


def _without_unpacked_path(text: str) -> str:
    """Replace advice that names a file from an archive, because the unpacked files are gone when the user reads it."""
    before = before_advised_file(text)
    if before is None:
        return text
    return f"{before}unpack the archive and prepare its content, which prints the next step"


def _unpack(archive: Path, stack: ExitStack, progress: Progress) -> Path:
    """Return the content of a ZIP file, in a temporary folder that `stack` deletes."""
    return unpack(archive, stack.enter_context(temporary_folder("unpacked")), progress=progress).content


def _check_options(request: Preparation, earlier: EarlierDataset | None) -> None:
    """Refuse options that contradict each other."""
    if earlier is not None and (request.model is not None or request.standardise is not None):
        scaling = "--standardise" if request.standardise else "--no-standardise"
        option = scaling if request.model is None else "--artifacts"
        raise PreparationError(
            "an earlier dataset decides on the classes and the scaling", hint=f"use --like without {option}"
        )
    if request.split == "by-user" and request.latest:
        raise PreparationError("--split by-user and --latest both choose the test examples", hint="use one of them")
    uses_default_share = request.held_out is None and request.default_share is not None
    has_share = isinstance(request.held_out, float) or uses_default_share
    # A second source may have the persons of the first on purpose.
    allows_known_persons = request.split == "within-users" and request.held_out is not None
    needs_share = request.latest or (request.split and not allows_known_persons)
    if needs_share and not has_share:
        option = "--latest" if request.latest else "--split"
        raise PreparationError(f"{option} applies only if a fraction is held out", hint="use it with --held-out 0.2")


def _prepare(request: Preparation, progress: Progress, divide: Divide | None) -> PreparedData:
    """Prepare a source that is no archive."""
    share = request.held_out if isinstance(request.held_out, float) else None
    held_out_source = None if isinstance(request.held_out, float) else request.held_out
    earlier = None if request.like is None else read_earlier(request.like)
    _check_options(request, earlier)
    # Notes are sentences for the user. As keys that ``setdefault`` adds, they are kept once each, in order.
    notes: dict[str, None] = {}
    # A source can come divided into training and test data. That division stays unless an option asks for another.
    keeps_parts = share is None and not (request.split or request.latest)
    contents = read_sources(
        request.source,
        held_out_source,
        request,
        # The output folder may lie inside the source, and must not be read as data.
        leave_out=request.out,
        # With an earlier table's schema, the reader need not guess what a table is for, and takes its rows as the
        # examples.
        has_schema=earlier is not None and earlier.table is not None,
        own_parts=keeps_parts,
        merges_photos=keeps_parts and divide is not None,
        note=notes.setdefault,
    )
    if share is None and len(contents) == 1:
        share = request.default_share
        request = replace(request, held_out=share)
    # Images are read as a list of their files. All other content has a class of its own.
    images = [content for content in contents if isinstance(content, list)]
    if len(images) == len(contents):
        # The rows of a table may name persons, whom only the usual split keeps whole.
        if divide and keeps_parts and origin_of(images[0]) is None:
            images = list(divide(images[0], images[1] if len(images) > 1 else ()))
            contents = [*images]
            share = None
        prepared = prepare_images(request, images, share, earlier, progress, notes.setdefault)
    elif images:
        raise PreparationError("--held-out and the source must both be images, or both be tables or texts")
    else:
        examples = [content for content in contents if not isinstance(content, list)]
        prepared = _prepare_examples(request, examples, share, earlier, notes.setdefault)
    # A user in both parts makes the scores too good. Add a note, unless a finding has reported that already.
    if len(contents) > 1 and all(finding.kind != "users" for finding in prepared.manifests[0].findings):
        training_manifest, held_out_manifest = prepared.manifests
        training = (entry.user for entry in training_manifest.entries)
        held_out = (entry.user for entry in held_out_manifest.entries)
        note_common_users(training, held_out, notes.setdefault)
    return replace(prepared, notes=(*notes, *prepared.notes))


def write_datasets(
    parts: Sequence[Examples], out: Path, *, name: str, licence: str, notice: str = "", findings: Sequence[Finding] = ()
) -> PreparedData:
    """Write one dataset, or one for users and one for evaluation, and remove what an earlier call left in `out`."""
    check_dataset_folders(out)
    folders = dataset_folders(out, both=len(parts) > 1)
    with together(out):
        manifests = tuple(
            write_examples(folder, part, name=name, licence=licence, notice=notice, findings=findings)
            for folder, part in zip(folders, parts, strict=True)
        )
        return PreparedData(folders, manifests, remove_other_layout(out, both=len(parts) > 1))


def _prepare_examples(
    request: Preparation,
    contents: Sequence[Table | Texts | LabelledTexts | Examples],
    share: float | None,
    earlier: EarlierDataset | None,
    note: Note,
) -> PreparedData:
    """Prepare tables, texts or arrays.

    Args:
        contents: the source, followed by a held-out source if there is one.
        share: the fraction of the source to hold out, or None to leave it undivided.
    """
    # Find the form that the examples must have, if any. A model also brings its tokenizer.
    model = None
    expected = None
    vector_length = None
    if request.model is not None:
        artifacts = load_manifest(request.model, verify=False)
        model = artifacts.model
        expected = form_of(model)
        if expected.name == "vectors":
            vector_length = expected.shape[0]
        if TOKENIZER in artifacts.files and not request.tokenizer:
            request = replace(request, tokenizer=request.model / artifacts.files[TOKENIZER].path)
    elif earlier is not None and earlier.manifest is not None:
        expected = earlier.manifest.form
    if expected is not None and expected.name == "tokens" and request.tokens is None:
        request = replace(request, tokens=expected.shape[0])

    parts = examples_of(
        contents[0],
        request,
        other=contents[1] if len(contents) > 1 else None,
        share=share,
        classes=None if model is None else model.classes,
        values=vector_length,
        like=earlier,
        seed=request.seed,
        find_persons=find_persons,
        note=note,
    )
    has_schema = earlier is not None and earlier.table is not None
    # The schema of an earlier table may have been edited since. It then overrides the form of that dataset's manifest.
    if expected not in (None, parts[0].form) and not has_schema:
        subject = "the model takes" if model is not None else "the earlier dataset has"
        raise PreparationError(
            f"{request.name} has {parts[0].form}, but {subject} {expected}",
            hint="choose the columns with --column, repeated for each" if parts[0].columns else "",
        )

    if _may_be_related(parts, request, share):
        parts[1] = without_related(parts[0], parts[1], request, find_persons, note)
    are_own_images = parts[0].form.name == "images" and share is not None
    if len(parts) > 1 and (are_own_images or _are_rows_or_texts(parts[0])):
        parts[1] = _in_halves(parts[1], parts[0], request)
    parts[0] = with_person_numbers(parts[0], request, find_persons)
    is_scaled = request.standardise
    if is_scaled is None:
        # Artifacts may have been built for values as they are, so a model's data are only scaled on request.
        is_scaled = parts[0].table is not None and model is None
    # With an earlier dataset, the values get its means and deviations, or stay unscaled if it has none.
    if is_scaled and (earlier is None or earlier.scaling is not None):
        parts = standardise(parts, None if earlier is None else earlier.scaling)

    if parts[0].columns:
        note(ColumnsNote(f"input columns: {_input_names(parts[0])}"))
    if request.standardise is None and model is not None and parts[0].table is not None:
        _warn_of_large_values(parts[0], note)
    # With a schema, the check's advice refers to schema.json, because options can no longer choose the columns.
    findings = check_examples(parts, request, has_schema=has_schema, note=note)
    return write_datasets(parts, request.out, name=request.name, licence=request.licence, findings=findings)


def _may_be_related(parts: Sequence[Examples], request: Preparation, share: float | None) -> bool:
    """Return whether something else than the examples' persons and copies has chosen the held-out ones."""
    if len(parts) == 1 or not _are_rows_or_texts(parts[0]):
        return False
    return share is None or request.latest is not None or any(entry.user for entry in parts[0].entries)


def _are_rows_or_texts(examples: Examples) -> bool:
    """Arrays of images are often published test sets, which must stay. Windows of running text recur naturally."""
    return examples.form.name == "vectors" or bool(examples.form.vocabulary)


def _in_halves(held_out: Examples, training: Examples, request: Preparation) -> Examples:
    """Return the test examples in their `half_order`."""
    schema = held_out.table
    columns = schema.columns if schema else ()
    related = related_examples(held_out.values, columns, held_out.origin, request, find_persons)
    is_continuous = schema is not None and isinstance(schema.label, ContinuousLabel)
    labels = [None if is_continuous else entry.label for entry in held_out.entries]
    users = [entry.user for entry in held_out.entries]
    return held_out.divided([half_order(related, users, labels, {entry.user for entry in training.entries})])[0]


def _input_names(examples: Examples) -> str:
    """List the model's inputs for a note, or only the table's columns if categories make the inputs too many."""
    columns = examples.table.columns if examples.table else ()
    has_categories = any(column.type == "category" for column in columns)
    if has_categories and len(examples.columns) > _SHOWN_INPUTS:
        # The categories of one column must not hide the other columns.
        return some_of([column.name for column in columns], _SHOWN_COLUMNS)
    return some_of(examples.columns, _SHOWN_INPUTS)


def _warn_of_large_values(examples: Examples, note: Note) -> None:
    """Note if the values for a model are so large that it learns little from them."""
    largest = np.abs(examples.values).max(axis=0)
    if largest.max() > _LARGE_VALUE:
        name = examples.columns[int(largest.argmax())]
        note(
            f"{name} goes up to {largest.max():,.0f}, from which most models learn little; if the model was built for "
            "scaled values, add --standardise, or replace --artifacts by --like and the dataset that it was built for"
        )
