"""Encode a site's table, photos or texts as the inputs of a run's model.

The site does not trust the run's schema. The coordinator learns whether the site refuses a run, and could craft a
schema to probe for single rows.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import replace
from itertools import compress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

import numpy as np

from fedbus.artifacts.example_form import form_of
from fedbus.artifacts.manifest import TOKENIZER, ArtifactManifest
from fedbus.artifacts.model_input import input_of
from fedbus.bus.process.files import write_atomically
from fedbus.data.checks.survey import numbered
from fedbus.data.class_names import as_classes
from fedbus.data.dataset import Dataset
from fedbus.data.errors import PreparationError
from fedbus.data.example_schema import ExampleSchema
from fedbus.data.examples import Examples
from fedbus.data.formats.text_files import Texts, join_texts
from fedbus.data.image_format import ImageFormat, Resizing
from fedbus.data.images.image_sources import ImageSource, origin_of
from fedbus.data.person_counts import EACH_ROW, Persons, joined_persons
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.row_labels import labels_of
from fedbus.data.preparing.text_examples import texts_of, texts_to_classify
from fedbus.data.preparing.text_windows import windows
from fedbus.data.sites.persons import find_persons, table_of_users
from fedbus.data.sites.source import SitePart, SiteSource
from fedbus.data.tables.content import Contents
from fedbus.data.tables.origin import Origin
from fedbus.data.tables.schema import TableSchema
from fedbus.data.tables.table import Table
from fedbus.data.tokens import Tokenizer, open_tokenizer
from fedbus.data.wording import Note, listed, number_of, quoted
from fedbus.sites.examples import table_fit
from fedbus.sites.examples.own_schema import note_mapped_values, write_own_schema
from fedbus.sites.examples.read_table import read_table
from fedbus.sites.learner import SiteProblemError, SiteRun, SiteSetup

if TYPE_CHECKING:
    from fedbus.data.images.writing import Target

_WINDOWS_PER_LENGTH = 8
"""A window of running text starts at each eighth of the previous one, as with ``fedbus data prepare``."""


class Encoder:
    """Encodes the parts of a site's data. ``min_count.py`` removes rare values afterwards.

    Call ``examples`` for the training part first. That call fixes the format of photos for the held-out part.

    Args:
        source: all of the site's data, before they were divided into parts.
    """

    def __init__(self, setup: SiteSetup, run: SiteRun, source: SiteSource, note: Note) -> None:
        self._setup = setup
        self._run = run
        self._source = source
        self._note = note
        self._graph = run.manifest if isinstance(run.manifest, ArtifactManifest) else None
        """The manifest of a model with an ONNX graph, which fixes the shape of the inputs. None for other models."""
        self._target: Target | None = None
        """The format of the first part's photos, with the range of grey that the second part must use too."""
        self.invalid_values = Counter[str]()
        """The number of cells that do not fit, by column of the table, in the parts so far."""
        self._with_invalid_values = defaultdict[str, list[Persons]](list)
        self._has_own_schema = False
        """Whether the schema was saved under the site's own column names, for use with the exported model."""
        note_mapped_values(setup, run, source)
        if isinstance(source.data, list | Examples):
            table_fit.check_words_allowed(source.data, setup)

    def examples(self, part: SitePart, persons: Persons = EACH_ROW) -> Examples:
        """Return all examples of a part. Raise SiteProblemError or PreparationError if they do not fit the run."""
        self._run.check()
        examples = self._encoded(part, persons)
        if isinstance(part, Mapping):
            users = table_of_users([entry.user for entry in examples.entries])
            examples = replace(examples, persons=find_persons([users]))
        elif persons.recur:
            examples = replace(examples, persons=_of_examples(persons, part, examples))
        if self._graph:
            form = form_of(self._graph.model)
            if examples.form != form:
                message = f"{self._setup.data} has {examples.form}, but the model takes {form}"
                raise PreparationError(message, hint=table_fit.SCHEMA_HINT)
        self._check_classes([entry.label for entry in examples.entries], examples.persons)
        return examples

    def persons_with_invalid_values(self, name: str) -> int:
        """Return how many persons have the ``invalid_values`` of a column."""
        return joined_persons(self._with_invalid_values[name]).total(self.invalid_values[name])

    def _encoded(self, part: SitePart, persons: Persons) -> Examples:
        """Encode a part according to its type: prepared examples, a table, a list of image files, or running text."""
        # The run has either ``table``, the schema for rows, or ``schema``, that for images or texts.
        table = self._run.dataset.table
        schema = self._run.dataset.examples
        if isinstance(part, Examples):
            return self._prepared(part)
        if isinstance(part, Table) and table:
            return self._rows(part, table, persons)
        if schema:
            if isinstance(part, list):
                if schema.image:
                    return self._images(part, schema.image, persons)
            elif schema.kind == "windows":
                return self._windows(part, schema)
            elif isinstance(part, Table) and schema.kind == "texts":
                return self._texts(part, schema)
        message = f"the run has no schema for data like {self._setup.data}"
        raise PreparationError(message, hint="ask the coordinator for a run with the result of fedbus site schema")

    def _check_classes(self, labels: Sequence[str | None], persons: Persons) -> None:
        """Refuse a run that lacks one of the site's frequent classes.

        A missing rare class passes. Otherwise, the coordinator could omit a class, and learn from the refusal that a
        few of the site's persons have it.
        """
        classes = self._run.dataset.classes
        codes, names = numbered(as_classes([*filter(None, labels)], classes))
        counts = persons[np.array([*map(bool, labels)], bool)].counts(codes)
        frequent = compress(names, counts >= self._setup.min_count)
        unknown = sorted({*frequent} - {*classes})
        if classes and unknown:
            message = f"this site has the class {listed(map(quoted, unknown))}, and the run only {listed(classes, 20)}"
            raise SiteProblemError("unknown_class", message, hint=table_fit.CLASS_HINT)

    def _prepared(self, examples: Examples) -> Examples:
        """Check examples that ``fedbus data prepare`` has encoded already."""
        dataset = self._run.dataset
        if dataset.table is not None:
            fits_schema = (
                examples.table is not None
                and examples.table.value_names == dataset.table.value_names
                and examples.table.label.name == dataset.table.label.name
                and examples.scaling == dataset.scaling
            )
            if not fits_schema:
                message = f"{self._setup.data} was not prepared with the run's schema"
                raise PreparationError(message, hint="name the table itself, and not the prepared folder")
        if examples.table is not None:
            table_fit.check_names_once([column.name for column in examples.table.columns])
            table_fit.check_prepared_allowed(examples, self._setup)
        return examples

    def _rows(self, table: Table, schema: TableSchema, persons: Persons) -> Examples:
        """Check a table against the run's schema, and encode each labelled row as a standardised vector."""
        read = read_table(table, schema, self._source, self._setup, persons)
        read.refuse_doubts(1 if self._run.has_approved_small_cells else self._setup.min_count)
        self._run.check()
        if not self._has_own_schema:
            write_own_schema(self._setup, self._run, self._source, read.schema)
            self._has_own_schema = True
        for name, column in read.columns.items():
            # A class that the run lacks is refused if it is frequent, and must not show if it is rare.
            if column.words is None:
                self.invalid_values[name] += int(column.is_invalid.sum())
                self._with_invalid_values[name].append(persons[column.is_invalid])
        read.note_invalid_values(self._note)
        return read.examples(np.arange(len(table)), self._run.dataset.scaling)

    def _images(self, images: list[ImageSource], image_format: ImageFormat, persons: Persons) -> Examples:
        """Decode image files to the model's input format, or to ``image_format`` if the model prescribes none."""
        # Imported here, because only sites with photos install Pillow.
        from fedbus.data.images.writing import Target, prepare

        # Decoding takes long, so the classes are checked first.
        self._check_classes([image.label for image in images], persons)
        model_input = input_of(self._graph) if self._graph else None
        target = Target(model_input.image, model_input.resizing) if model_input else Target(image_format, Resizing())
        # A file that a virus scanner has open stays until the run's folder is deleted.
        with TemporaryDirectory(dir=self._run.folder, ignore_cleanup_errors=True) as folder:
            written = prepare(images, Path(folder), self._target or target, progress=lambda *_: self._run.check())
            self._target = replace(target, grey_range=written.grey_range)
            if written.grey_range:
                write_atomically(self._run.own_grey_range, written.grey_range.model_dump_json().encode())
            if written.skipped:
                first = written.skipped[0]
                self._note(
                    f"skipped {number_of(len(written.skipped), 'files')}, such as {first.source}: {first.reason}"
                )
            return Examples(Dataset(Path(folder), written).examples, written.entries, origin=origin_of(images, written))

    def _windows(self, part: Table | Texts, schema: ExampleSchema) -> Examples:
        """Cut running text into overlapping windows, for a model that predicts the next token."""
        if isinstance(part, Table):
            table = self._table_of_texts(part, schema, [schema.text])
            # The empty text is the option that an error would name for a missing column. The column exists here.
            no_users = [None] * len(table)
            part = join_texts(table.texts(schema.text, ""), no_users)
        tokens = self._tokens(schema)
        return windows(part, self._tokenizer(), tokens=tokens, stride=max(1, tokens // _WINDOWS_PER_LENGTH))

    def _texts(self, table: Table, schema: ExampleSchema) -> Examples:
        """Tokenize a table's column of texts, for a model that classifies them."""
        table = self._table_of_texts(table, schema, [schema.text, schema.label])
        table_fit.check_allowed(self._source.contents, [schema.label], self._setup, self._source.persons)
        labels = labels_of(table, schema.label, SourceOptions(), classes=schema.classes, note=self._note)
        contents = Contents(table, self._source.contents.notation)
        # The origin links each example to its row, for the checks of the data.
        origin = Origin(contents, np.arange(len(table)), schema.label, schema.text)
        no_users = [None] * len(table)
        texts = texts_of(table, schema.text, labels, no_users, origin=origin, note=self._note)
        return texts_to_classify(texts, self._tokenizer(), tokens=self._tokens(schema))

    def _table_of_texts(self, table: Table, schema: ExampleSchema, names: Sequence[str]) -> Table:
        """Check that the site may train on the column of texts, and return the table with the columns ``names``."""
        # The check takes texts for private remarks if the table has other input columns besides the label. Running
        # text has no label, so none is passed. Otherwise, a coordinator could get past the check by declaring the
        # only other column to be the label.
        label = schema.label if schema.kind == "texts" else ""
        table_fit.check_text_allowed(self._source.contents, schema.text, label, self._setup)
        return table_fit.with_columns(table, names, self._setup)

    def _tokenizer(self) -> Tokenizer:
        file = self._graph.files.get(TOKENIZER) if self._graph else None
        return open_tokenizer(self._run.file_of(file.ref) if file else None)

    def _tokens(self, schema: ExampleSchema) -> int:
        """Return the number of tokens in an example. A model's fixed input length overrides that of the schema."""
        assert schema.tokens is not None
        return form_of(self._graph.model).shape[0] if self._graph else schema.tokens


def _of_examples(persons: Persons, part: SitePart, examples: Examples) -> Persons:
    """Return the persons of encoded examples, given those of their part. Encoding skips some rows and files."""
    if isinstance(part, Examples):
        return persons
    if isinstance(part, list):
        index_of = {image.name: index for index, image in enumerate(part)}
        return persons[np.array([index_of[entry.source] for entry in examples.entries], np.int64)]
    # Windows of running text have no origin, because they are cut from all rows together.
    return persons[examples.origin.rows] if examples.origin else persons.spread_over(len(examples))
