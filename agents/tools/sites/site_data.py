"""Summarise a site's data, and turn them into the examples of a run. Explain at the site why they do not fit."""

from __future__ import annotations

import logging
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

import numpy as np
from numpy.typing import NDArray
from pydantic import ValidationError

from fedbus.agents.core.learning.task_type import DecodedDataset
from fedbus.agents.core.schemas.real_users import MAX_SITE_BYTES
from fedbus.agents.tools.sites.learner import SiteProblemError, SiteRun, SiteSetup
from fedbus.artifacts.manifest import TOKENIZER, ArtifactManifest
from fedbus.artifacts.model_input import form_of, input_of
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.files import write_atomically
from fedbus.data import errors
from fedbus.data.checks.check import check_examples
from fedbus.data.class_names import as_classes
from fedbus.data.dataset import Dataset
from fedbus.data.examples import Examples, standardise
from fedbus.data.findings import Finding
from fedbus.data.formats.text_files import join_texts
from fedbus.data.image_format import Resizing
from fedbus.data.images.writing import ImageSource, Target, origin_of, prepare
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.table_rows import labels_of, vectors_like
from fedbus.data.preparing.text_examples import texts_of, texts_to_classify, windows
from fedbus.data.sites.merging import has_other_scale, merge
from fedbus.data.sites.source import SitePart, SiteSource, open_source
from fedbus.data.sites.summary import Summary, summarise
from fedbus.data.tables.content import READABLE_SHARE, Contents, read_as
from fedbus.data.tables.notation import Notation, find_notation, units_in
from fedbus.data.tables.origin import Origin
from fedbus.data.tables.schema import CategoryColumn, ClassLabel, NumberColumn, QuantityLabel, TableSchema, schema_file
from fedbus.data.tables.spellings import folded
from fedbus.data.tables.table import Cells, Table
from fedbus.data.tokens import open_tokenizer
from fedbus.data.wording import Note, count_of, listed, one_line, quoted

log = logging.getLogger(__name__)
_OTHER_OPTION = re.compile(r"(?<!\S)--(?!without)[a-z]")
"""Finds advice of the readers that only `fedbus data prepare` can follow."""
_PLAIN_HINT = "save a table as CSV in UTF-8, with a header, numbers such as 1234.50 and dates such as 2024-05-31"
_SCHEMA_HINT = "correct your data, or ask the coordinator to change the schema"


def summary_of(setup: SiteSetup) -> bytes:
    """Return the counts and sums of the training data as readable JSON. Raise SiteProblemError if there are none."""
    with _opened(setup) as (source, _):
        summary = summarise(source, setup.min_count)
        if summary.data == "images" and not summary.columns[0].count:
            hint = "name a folder that has a folder for each class, or label them first: fedbus data labels run"
            raise errors.PreparationError(f"the images in {setup.data} have no labels", hint=hint)
    head = summary.model_dump_json(indent=1, exclude_unset=True, exclude={"columns"}).removesuffix("\n}")
    columns = ",\n  ".join(column.model_dump_json(exclude_unset=True) for column in summary.columns)
    content = f'{head},\n "columns": [\n  {columns}\n ]\n}}'.encode()
    if len(content) > MAX_SITE_BYTES:
        message = f"the summary of {setup.data} has more than {MAX_SITE_BYTES >> 20} MiB"
        raise SiteProblemError("unfit_data", message, hint="leave columns out with --without, or raise --min-count")
    return content


def merged_schema(summaries: Mapping[str, bytes], label: str | None) -> tuple[bytes, list[str]]:
    """Return the content of ``schema.json`` and the conflicts. Raise PreparationError if the summaries allow none."""
    valid, conflicts = {}, []
    for site, content in sorted(summaries.items()):
        try:
            summary = Summary.model_validate_json(content[:MAX_SITE_BYTES])
        except ValidationError:
            conflicts.append(f"the summary of {site} is invalid; it may have another version of fedbus")
            continue
        if summary.data == "prepared table":
            conflicts.append(f"{site} has a prepared table, which fits only if it was prepared --like this schema")
        else:
            valid[site] = summary
    if not valid:
        message = "; ".join(["no site has sent a usable summary of its data", *conflicts[:3]])
        raise errors.PreparationError(message, hint="each site sends one with fedbus site join --data FILE")
    try:
        schema = merge(valid, label, conflicts.append)
    except errors.PreparationError as error:
        raise errors.PreparationError(one_line(error.message), hint=error.hint) from None
    return schema.model_dump_json(indent=1).encode() + b"\n", [*map(one_line, conflicts)]


def read_examples(setup: SiteSetup, run: SiteRun) -> tuple[DecodedDataset, DecodedDataset]:
    """Return all labelled examples for training, and the held-out ones. Raise SiteProblemError if they do not fit."""
    with _opened(setup) as (source, note):
        encoder = _Encoder(setup, run, source, note)
        parts = [encoder.examples(part) for part in source.parts()]
        training, held_out = map(encoder.dataset, parts)
        findings = source.findings
        if not isinstance(source.data, Examples):
            are_files, has_schema = isinstance(source.data, list), run.dataset.table is not None
            found = check_examples(parts, SourceOptions(gaps="fill"), are_files=are_files, has_schema=has_schema)
            findings = tuple(_for_site(finding, setup, has_schema=has_schema) for finding in found)
    for finding in findings:
        log.warning("%s", finding)
    write_atomically(run.own_findings, "".join(f"{it.evidence}\n" for it in findings if it.doubtful).encode())
    return training, held_out


def _for_site(finding: Finding, setup: SiteSetup, *, has_schema: bool) -> Finding:
    """Tell how a site passes options that `fedbus site join` does not have."""
    if not _OTHER_OPTION.search(finding.advice):
        return finding
    held_out = () if "--held-out" in finding.options else ("--held-out", str(setup.held_out or 0.2))
    like = ("--like", "schema.json") if has_schema else ("--artifacts", "MODEL")
    command = shlex.join(["fedbus", "data", "prepare", str(setup.data), *like, *held_out, "-o", "prepared"])
    return finding.model_copy(update={"advice": f"{finding.advice} in `{command}`, and join with --data prepared"})


@contextmanager
def _opened(setup: SiteSetup) -> Iterator[tuple[SiteSource, Note]]:
    """Yield the site's data, and a function that logs each note once. Turn the readers' errors into problems."""

    @cache
    def note(sentence: str) -> None:
        # The ranges of a merged schema are estimates, so values outside them are normal.
        if not re.search(r"values? outside ", sentence):
            log.info(
                "%s", "; ".join(part for part in sentence.split("; ") if not _OTHER_OPTION.search(part)) or sentence
            )

    try:
        with open_source(setup.data, setup.held_out, setup.without, note) as source:
            yield source, note
    except FedbusError as error:
        if type(error).__module__ != errors.__name__:
            raise
        hint = _PLAIN_HINT if _OTHER_OPTION.search(error.hint) else error.hint
        raise SiteProblemError("unfit_data", error.message, hint=hint) from error


def _check_scale(numbers: NDArray[np.floating], column: NumberColumn | QuantityLabel) -> None:
    """Refuse numbers in another unit. The schema's conflicts cannot name a site that has joined later."""
    if has_other_scale(numbers, column):
        raise SiteProblemError(
            "other_unit",
            f"{column.name} has the mean {np.nanmean(numbers):.4g} here, and the run expects about {column.low:.4g} to "
            f"{column.high:.4g}, so it seems to have another unit",
            hint="convert it; if it is right, ask the coordinator to widen its low and high in the schema",
            column=column.name,
        )


class _Encoder:
    """Encodes the parts of a site's data as a run describes them."""

    def __init__(self, setup: SiteSetup, run: SiteRun, source: SiteSource, note: Note) -> None:
        self._setup, self._run, self._note = setup, run, note
        self._graph = run.manifest if isinstance(run.manifest, ArtifactManifest) else None
        self._target: Target | None = None
        self._has_own_schema = False
        # A part alone may not show how the site writes numbers and dates.
        data = source.data
        self._notation = find_notation(data, data.columns) if isinstance(data, Table) else Notation()

    def dataset(self, examples: Examples) -> DecodedDataset:
        """Return the labelled examples of a part."""
        described = self._run.dataset
        if self._graph and examples.form != (form := form_of(self._graph.model)):
            raise errors.PreparationError(
                f"{self._setup.data} has {examples.form}, but the model takes {form}", hint=_SCHEMA_HINT
            )
        labels = {row: entry.label for row, entry in enumerate(examples.entries) if entry.label is not None}
        if not labels:
            raise errors.PreparationError(f"{self._setup.data} has no labels", hint="use a folder for each class")
        if len(labels) < len(examples):
            self._note(f"skipped {count_of(len(examples) - len(labels), 'example')} without a label")
        indices = self._indices([*labels.values()], described.classes or examples.classes or ())
        return DecodedDataset(examples.values[[*labels]], np.array(indices, np.int64))

    def examples(self, part: SitePart) -> Examples:
        """Return all examples of a part."""
        self._run.check()
        described, graph = self._run.dataset, self._graph
        table, schema = described.table, described.examples
        if isinstance(part, Examples):
            own = part.table and (part.table.value_names, part.table.label.name, part.scaling)
            if table and own != (table.value_names, table.label.name, described.scaling):
                message = f"{self._setup.data} was not prepared with the run's schema"
                raise errors.PreparationError(message, hint="name the table itself, and not the prepared folder")
            return part
        if isinstance(part, Table) and table:
            return self._rows(part, table)
        if isinstance(part, list) and schema and schema.image:
            taken = graph and input_of(graph)
            return self._images(
                part, Target(taken.image, taken.resizing) if taken else Target(schema.image, Resizing())
            )
        if not isinstance(part, list) and schema and schema.tokens:
            file = graph.files.get(TOKENIZER) if graph else None
            tokenizer = open_tokenizer(self._run.file_of(file.ref) if file else None)
            tokens = form_of(graph.model).shape[0] if graph else schema.tokens
            if schema.kind == "windows":
                if isinstance(part, Table):
                    part = join_texts(self._with(part, [schema.text]).texts(schema.text, ""), [None] * len(part))
                return windows(part, tokenizer, tokens=tokens, stride=max(1, tokens // 8))
            if isinstance(part, Table):
                part = self._with(part, [schema.text, schema.label])
                labels = labels_of(part, schema.label, SourceOptions(), classes=schema.classes, note=self._note)
                origin = Origin(Contents(part, self._notation), np.arange(len(part)), schema.label, schema.text)
                texts = texts_of(part, schema.text, labels, [None] * len(part), origin=origin, note=self._note)
                return texts_to_classify(texts, tokenizer, tokens=tokens)
        message = f"the run has no schema for data like {self._setup.data}"
        raise errors.PreparationError(
            message, hint="ask the coordinator for a run with the result of fedbus site schema"
        )

    def _with(self, table: Table, names: Sequence[str]) -> Table:
        """Return the table with these spellings of its columns, all of which it must have and share."""
        table, withheld = table.naming(names), {*map(folded, self._setup.without)}
        for name in names:
            if name not in table.columns or folded(name) in withheld:
                why = "--without leaves it out" if folded(name) in withheld else f"{table.source} has {table.names}"
                message = f"the run needs the column {quoted(name)}, but {why}"
                raise SiteProblemError("missing_column", message, hint=_SCHEMA_HINT, column=name)
        return table

    def _rows(self, table: Table, schema: TableSchema) -> Examples:
        names = [*(column.name for column in schema.columns), schema.label.name]
        headers, table = [*table.columns], self._with(table, names)
        notation = find_notation(table, names, usual=self._notation)
        for column in (*schema.columns, schema.label):
            self._run.check()
            name, cells = column.name, table.cells(column.name)
            if isinstance(column, ClassLabel):
                labels = labels_of(table, name, SourceOptions(), classes=column.classes, note=self._note)
                self._indices([*filter(None, labels)], column.classes)
            elif not isinstance(column, CategoryColumn):
                unit = column.unit if isinstance(column, NumberColumn | QuantityLabel) else ""
                kind = "number" if isinstance(column, QuantityLabel) else column.type
                if kind == "number" and isinstance(cells, Cells) and (others := sorted({*units_in(cells)} - {unit})):
                    message = f"{name} is in {listed(others)} here, and the run has {unit or 'no unit'}"
                    raise SiteProblemError("other_unit", message, hint=_SCHEMA_HINT, column=name)
                content = read_as(kind, cells, notation, unit=unit)
                if content.filled < READABLE_SHARE * (content.filled + content.unreadable):
                    row, cell = content.example
                    message = (
                        f"{table.source}, {table.row(row)}: {name} is {quoted(cell)}, and the run needs the type {kind}"
                    )
                    raise SiteProblemError("unreadable_column", message, hint=_SCHEMA_HINT, column=name)
                if isinstance(column, NumberColumn | QuantityLabel):
                    _check_scale(content.numbers, column)
        schema, scaling = schema.model_copy(update=notation._asdict()), self._run.dataset.scaling
        if not self._has_own_schema:
            self._write_own_schema(schema, dict(zip(table.columns, headers, strict=False)))
        examples = vectors_like(table, schema, SourceOptions(), skip_unknown=False, note=self._note)
        return standardise([examples], scaling)[0] if scaling else examples

    def _write_own_schema(self, schema: TableSchema, headers: Mapping[str, str]) -> None:
        """Save the schema with the site's own headers, so that its export reads rows like those of its training."""
        columns = tuple(it.model_copy(update={"name": headers.get(it.name, it.name)}) for it in schema.columns)
        own, scaling = schema.model_copy(update={"columns": columns}), self._run.dataset.scaling
        scaling = scaling and scaling.model_copy(update={"columns": own.value_names})
        write_atomically(self._run.own_schema, schema_file(own, scaling).to_json())
        self._has_own_schema = True

    def _images(self, images: list[ImageSource], target: Target) -> Examples:
        # Decoding takes long, so the classes are checked first.
        self._indices([image.label for image in images if image.label], self._run.dataset.classes)
        with TemporaryDirectory(dir=self._run.folder) as folder:
            written = prepare(images, Path(folder), self._target or target, progress=lambda *_: self._run.check())
            self._target = replace(target, grey_range=written.grey_range)
            for first in written.skipped[:1]:
                self._note(f"skipped {count_of(len(written.skipped), 'file')}, such as {first.source}: {first.reason}")
            return Examples(Dataset(Path(folder), written).examples, written.images, origin=origin_of(images, written))

    def _indices(self, labels: Sequence[str], classes: Sequence[str]) -> list[int]:
        indices, labels = {name: index for index, name in enumerate(classes)}, as_classes(labels, classes)
        if unknown := sorted({*labels} - indices.keys()):
            message = f"this site has the class {listed(map(quoted, unknown))}, and the run only {listed(classes, 20)}"
            raise SiteProblemError("unknown_class", message, hint=_SCHEMA_HINT)
        return [indices[label] for label in labels]
