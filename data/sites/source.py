"""Read a site's files before its label is known, and hold out a fixed fifth of them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.bus.process.files import temporary_folder
from fedbus.data.dataset import HELD_OUT, MANIFEST_NAME, USERS, load_dataset, read_manifest
from fedbus.data.errors import PreparationError, QuestionError
from fedbus.data.examples import Examples
from fedbus.data.findings import Finding
from fedbus.data.formats.archives import is_archive, unpack
from fedbus.data.formats.text_files import Texts
from fedbus.data.images.writing import ImageSource
from fedbus.data.preparing.options import HELD_OUT_SHARE, SourceOptions
from fedbus.data.preparing.parts import Part
from fedbus.data.preparing.sources import read_sources
from fedbus.data.preparing.table_use import TEXT_COLUMN, find_use
from fedbus.data.preparing.text_examples import LabelledTexts, hold_out_ends
from fedbus.data.tables.table import Table, object_column
from fedbus.data.wording import Note

SitePart = Table | list[ImageSource] | Examples | Texts
"""A table, which may have texts, image files, examples that are prepared already, or texts to continue."""


class SiteSource(NamedTuple):
    """A site's data, and its separate data for evaluation if it has any. Prepared data bring their findings."""

    data: SitePart
    held_out: SitePart | None = None

    findings: tuple[Finding, ...] = ()

    def rows(self) -> list[NDArray[np.int64]]:
        """Return the shuffled indices in `data` for training and for evaluation. They depend only on its length."""
        count = len(self.data)
        if self.held_out is None and count < 5:
            raise PreparationError(f"{count} examples are too few to hold out a fifth", hint="add more examples")
        # Unlike numpy's permutations, the raw numbers are the same in each version of numpy.
        order = np.argsort(np.random.PCG64(1).random_raw(count), kind="stable")
        return np.split(order, [count - count // 5 if self.held_out is None else count])

    def parts(self) -> list[SitePart]:
        """Return the data for training and those for evaluation."""
        data = self.data
        if isinstance(data, Mapping):
            return [*hold_out_ends(data, HELD_OUT_SHARE)] if self.held_out is None else [data, self.held_out]
        training, fifth = ([data[at] for at in it] if isinstance(data, list) else data.at(it) for it in self.rows())
        return [training, fifth if self.held_out is None else self.held_out]


@contextmanager
def open_source(data: Path, held_out: Path | None, without: Sequence[str], note: Note) -> Iterator[SiteSource]:
    """Read what `fedbus data prepare` reads or writes, without some columns. Raise as `read_sources` does."""
    if (data / USERS / MANIFEST_NAME).is_file():
        data, held_out = data / USERS, held_out or data / HELD_OUT
    options, parts = SourceOptions(without=without), list[Part]()
    with ExitStack() as stack:
        for path in filter(None, (data, held_out)):
            if is_archive(path):
                path = unpack(path, stack.enter_context(temporary_folder("unpacked"))).content
            if (path / MANIFEST_NAME).is_file():
                options.reject_except((), "a prepared dataset")
                parts.append(_prepared(path))
            else:
                parts += read_sources(path, None, options, has_schema=True, own_parts=held_out is None, note=note)
        if isinstance(parts[0], Table):
            # A misspelt name must not leave its column in the summary.
            for name in without:
                parts[0].column(name, "--without")
        findings = read_manifest(data / MANIFEST_NAME).findings if (data / MANIFEST_NAME).is_file() else ()
        first, *others = (_site_part(part, without, note) for part in parts)
        yield SiteSource(first, others[0] if others else None, findings)


def _prepared(folder: Path) -> Examples:
    dataset = load_dataset(folder)
    about = dataset.manifest
    examples = Examples(dataset.examples, about.images, about.classes, vocabulary=about.form.vocabulary)
    return replace(examples, scaling=about.scaling, table=about.table)


def _site_part(part: Part, without: Sequence[str], note: Note) -> SitePart:
    """Return labelled texts as a table, and a table of images as its images."""
    if isinstance(part, LabelledTexts):
        return Table("the texts", {TEXT_COLUMN: object_column(part.texts), "label": object_column(part.labels)})
    if not isinstance(part, Table):
        return part
    kept = {name: cells for name, cells in part.columns.items() if name not in (*without, part.user)}
    table, path = replace(part.with_columns(kept), user=None, numbered=False, notes=()), Path(part.source)
    table.check_lengths([*kept])
    with suppress(QuestionError):
        use = find_use(table, SourceOptions(), path if path.is_dir() else path.parent, note=lambda sentence: None)
        if use.kind in ("pixels", "encoded", "files"):
            return _site_part(read_sources(table, None, SourceOptions(), note=note)[0], (), note)
    return table
