"""Prepare data for runs: ``fedbus.prepare``."""

from __future__ import annotations

import atexit
import os
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from html import escape
from pathlib import Path
from typing import TYPE_CHECKING, Literal

from fedbus.agents.runtime.run_control.data_defaults import artifacts_for
from fedbus.agents.runtime.run_control.data_preparation import Preparation, prepare_data
from fedbus.agents.runtime.run_control.data_summary import DataSummary, summarise
from fedbus.artifacts.manifest import SUGGESTED, load_manifest
from fedbus.bus.process.files import temporary_folder
from fedbus.data.dataset import USERS, load_dataset
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.tables.table import Table, table_of_frame
from fedbus.data.wording import some_of

if TYPE_CHECKING:
    from pandas import DataFrame

_SHOWN = 12
"""Classes, columns, notes and skipped rows that are printed. ``Dataset.summary`` has more."""
_HELD_OUT_SHARE = 0.2
"""Share of the examples that is kept for evaluation if the source has no part for it."""
_INDENT = 10
"""Characters before the text of a printed line. The first line of each part has its name there."""
_temporary = ExitStack()
"""Folders for datasets without a folder of their own. They are deleted when the program ends."""
atexit.register(_temporary.close)


class SuggestedModel:
    """A model that ``Dataset.suggest_model`` has chosen, ready for ``Fedbus.start``.

    Attributes:
        folder: Folder of its training artifacts.
    """

    def __init__(self, folder: Path) -> None:
        self.folder = folder

    def __repr__(self) -> str:
        manifest = load_manifest(self.folder, verify=False)
        reason = manifest.base.get(SUGGESTED)
        described = f"{manifest.model.architecture} with {manifest.trainable_count:,} trained parameters"
        return f"{described}: {reason}" if reason else described


class Dataset:
    """Data that ``fedbus.prepare`` has converted for a run. Print it to see what was understood.

    Attributes:
        folder: Folder of two datasets: ``users`` to train on, and ``held_out`` to evaluate on.
        summary: What was understood, as typed fields: classes, columns, skipped rows and examples.
    """

    def __init__(self, folder: Path, summary: DataSummary) -> None:
        self.folder = folder
        self.summary = summary

    def suggest_model(self) -> SuggestedModel:
        """Return a model that fits the data: the default one, or else a small one that is built now.

        Building a model needs PyTorch and takes about ten seconds.

        Raises:
            ExportError: PyTorch is not installed, or fedbus suggests no model for such data.
        """
        return SuggestedModel(artifacts_for(self.folder / USERS, report=lambda line: None))

    def __repr__(self) -> str:
        return "\n".join(_lines(self.summary))

    def _repr_html_(self) -> str:
        first, *lines = _lines(self.summary)
        style = "text-align: left; white-space: pre-wrap; font-family: monospace"
        rows = "".join(
            f"<tr><th>{escape(line[:_INDENT].strip())}</th><td style='{style}'>{escape(line[_INDENT:])}</td></tr>"
            for line in lines
        )
        return f"<table><caption>{escape(first)}</caption>{rows}</table>"


def prepare(
    source: str | os.PathLike[str] | DataFrame,
    out: str | os.PathLike[str] | None = None,
    *,
    held_out: float | str | os.PathLike[str] | DataFrame | None = None,
    split: Literal["by-user", "within-users"] | None = None,
    label: str | None = None,
    user: str | None = None,
    column: Sequence[str] = (),
    without: Sequence[str] = (),
    predict: Literal["classes", "quantity"] | None = None,
    gaps: Literal["skip", "fill"] | None = None,
    standardise: bool | None = None,
    decimal: Literal[".", ","] | None = None,
    dates: Literal["day-first", "month-first"] | None = None,
    encoding: str | None = None,
    sheet: str | None = None,
    read_as: Literal["table", "text"] | None = None,
    label_marks: Literal["class", "gap"] | None = None,
    classes_from: int | str | None = None,
    text: str | None = None,
    tokens: int | None = None,
    stride: int | None = None,
    tokenizer: str | os.PathLike[str] | None = None,
    user_pattern: str | None = None,
    artifacts: str | os.PathLike[str] | None = None,
    like: str | os.PathLike[str] | Dataset | None = None,
    seed: int = 0,
    licence: str = "unknown",
) -> Dataset:
    """Convert data for a run, like ``fedbus data prepare``, whose options have the same names.

    Args:
        source: A table (CSV, Excel, Parquet, JSON …), a data frame, a folder of images or texts, or a ZIP file.
        out: Folder for the datasets. By default, they are deleted when the program ends.
        held_out: Examples for evaluation: a fraction of the source, or another source. By default, the source's own
            test part, or else a fifth.
        split: What a fraction holds out if the data name users: whole users, or some examples of every user. By
            default, whole users if there are at least five.
        label: Column to predict.
        user: Column with the user of each row.
        column: The only columns with input values.
        without: Columns to leave out.
        like: An earlier dataset, whose columns, classes and scaling the new one gets.

    Raises:
        QuestionError: The data can be read in several ways. The hint names the argument that decides.
        FedbusError: The data cannot be read, or an argument does not fit them.
    """
    options = SourceOptions(
        label=label,
        user=user,
        column=column,
        without=without,
        predict=predict,
        gaps=gaps,
        standardise=standardise,
        decimal=decimal,
        dates=dates,
        encoding=encoding,
        sheet=sheet,
        read_as=read_as,
        label_marks=label_marks,
        classes_from=classes_from,
        split=split,
        text=text,
        tokens=tokens,
        stride=stride,
        tokenizer=None if tokenizer is None else Path(tokenizer),
        speaker=user_pattern,
    )
    folder = Path(out) if out is not None else _temporary.enter_context(temporary_folder("data"))
    request = Preparation(
        source=_source(source),
        out=folder,
        options=options,
        model=None if artifacts is None else Path(artifacts),
        like=like.folder / USERS if isinstance(like, Dataset) else None if like is None else Path(like),
        held_out=held_out if held_out is None or isinstance(held_out, float) else _source(held_out),
        default_share=_HELD_OUT_SHARE,
        seed=seed,
        licence=licence,
        for_new_model=True,
    )
    prepared = prepare_data(request)
    users, evaluated = (load_dataset(path, verify=False) for path in prepared.folders)
    return Dataset(folder, summarise(users.manifest.name, users, evaluated, prepared.notes))


def _source(source: str | os.PathLike[str] | DataFrame) -> Path | Table:
    return Path(source) if isinstance(source, str | os.PathLike) else table_of_frame(source)


def _lines(summary: DataSummary) -> Iterator[str]:
    """Yield the lines of a printed dataset. All but the first one are indented, or begin with the name of a part."""
    yield f"{summary.name}: {summary.examples:,} examples for training, {summary.held_out:,} for evaluation"
    predicted = f"{summary.label}: " if summary.label else ""
    if summary.quantity is not None:
        yield _line("predicts", f"{predicted}{summary.quantity.low:g} to {summary.quantity.high:g}")
    elif summary.classes:
        counts = [f"{found.name} ({found.users + found.held_out:,})" for found in summary.classes]
        yield _line("classes", predicted + some_of(counts, _SHOWN))
    else:
        yield _line("contains", summary.form)
    width = max((len(column.name) for column in summary.columns), default=0)
    for number, column in enumerate(summary.columns):
        yield _line("columns" if number == 0 else "", f"{column.name:<{width}}  {column.type:<9}  {column.content}")
    if summary.left_out:
        yield _line("left out", some_of([f"{column.name} ({column.reason})" for column in summary.left_out], _SHOWN))
    if summary.skipped:
        reasons = [f"{skipped.source} ({skipped.reason})" for skipped in summary.skipped]
        yield _line(
            "skipped",
            some_of(reasons, 3) if summary.skipped_count < 4 else f"{summary.skipped_count:,}, such as {reasons[0]}",
        )
    for number, note in enumerate(summary.notes):
        yield _line("notes" if number == 0 else "", note)


def _line(name: str, text: str) -> str:
    return f"{name:<{_INDENT}}{text}".rstrip()
