"""Prepare data for runs: ``fedbus.prepare``.

This is the Python form of ``fedbus data prepare``. Its arguments are generated from the same declarations as the
command's options.
"""

from __future__ import annotations

import atexit
import inspect
import logging
import os
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack
from html import escape
from pathlib import Path
from typing import TYPE_CHECKING, Any, Unpack

from fedbus.artifacts.manifest import SUGGESTED_KEY, load_manifest
from fedbus.bus.manual import with_local_pages
from fedbus.bus.process.logs import escaped
from fedbus.bus.process.temporary_folders import temporary_folder
from fedbus.data.dataset import USERS
from fedbus.data.findings import Finding
from fedbus.data.preparing.in_memory import with_tables
from fedbus.data.preparing.options import Preparation, options_of
from fedbus.data.split_defaults import HELD_OUT_SHARE
from fedbus.data.wording import some_of
from fedbus.preparing.datasets.from_files import prepare_data
from fedbus.preparing.datasets.summary import DataSummary, summarise
from fedbus.preparing.models.default import ensure_artifacts

if TYPE_CHECKING:
    from fedbus.settings import PrepareOptions

_SHOWN_NAMES = 12
"""Number of classes, and of columns that were left out, that are printed by name. ``Dataset.summary`` has more."""
_SHOWN_SKIPPED = 3
"""Most skipped rows or files that are listed. If there are more, only their number and one example are printed."""
_INDENT = 10
"""Width of the headings, such as "classes", at the start of printed lines. The HTML table splits each line there."""
OPTIONS = {
    option.name: option for option in options_of(Preparation).values() if option.name not in ("out", "held_out", "like")
}
"""The options that ``prepare`` takes as ``**options``, by name. It declares or sets the four others itself."""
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
        reason = manifest.base.get(SUGGESTED_KEY)
        described = f"{manifest.model.architecture} with {manifest.trainable_count:,} trained parameters"
        return f"{described}: {reason}" if reason else described


class Dataset:
    """Data that ``fedbus.prepare`` has converted for a run. Print it to see what was understood.

    Attributes:
        folder: Folder of two datasets: ``users`` to train on, and ``held_out`` to evaluate on.
        summary: What was understood, as typed fields: classes, columns, skipped rows, findings and examples.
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
        return SuggestedModel(ensure_artifacts(self.folder / USERS, report=lambda line: None))

    def __repr__(self) -> str:
        return "\n".join(map(escaped, _lines(self.summary)))

    def _repr_html_(self) -> str:
        first, *lines = _lines(self.summary)
        style = "text-align: left; white-space: pre-wrap; font-family: monospace"
        rows = "".join(
            f"<tr><th>{escape(line[:_INDENT].strip())}</th><td style='{style}'>{escape(line[_INDENT:])}</td></tr>"
            for line in lines
        )
        return f"<table><caption>{escape(first)}</caption>{rows}</table>"


def _with_options[Function: Callable[..., object]](function: Function) -> Function:
    """Put the options that ``function`` takes as ``**options`` into its signature and its docstring."""
    signature = inspect.signature(function)
    *parameters, _options_parameter = signature.parameters.values()
    for option in OPTIONS.values():
        shown = str | os.PathLike[str] | None if option.is_path else option.value_type
        # Copying the last parameter makes the new one keyword-only too.
        parameters.append(parameters[-1].replace(name=option.name, default=option.default, annotation=shown))
    vars(function)["__signature__"] = signature.replace(parameters=parameters)
    lines = [f"{option.name}: {option.description()}" for option in OPTIONS.values()]
    function.__doc__ = inspect.cleandoc(function.__doc__ or "").replace("**options", "\n    ".join(lines))
    return function


@_with_options
def prepare(
    source: str | os.PathLike[str] | object,
    out: str | os.PathLike[str] | None = None,
    *,
    held_out: float | str | os.PathLike[str] | object | None = None,
    like: str | os.PathLike[str] | Dataset | None = None,
    **options: Unpack[PrepareOptions],
) -> Dataset:
    """Convert data for a run, like ``fedbus data prepare``, whose options have the same names.

    Findings, such as a column that gives the label away, go to the logger ``fedbus`` as warnings.

    Args:
        source: A table (CSV, Excel, Parquet, JSON …), a data frame, a folder of images or texts, or a ZIP file. Also
            arrays as ``(x, y)`` or as a dict, and a dataset of torch or Hugging Face. For data in memory, ``user`` may
            be a sequence with the user of each example.
        out: Folder for the datasets. By default, they are deleted when the program ends.
        held_out: Examples for evaluation: a fraction of the source, or another source. By default, the source's own
            test part, or else a fifth.
        like: An earlier dataset, whose columns, classes and scaling the new one gets.
        **options

    Raises:
        QuestionError: The data can be read in several ways. The hint names the argument that decides.
        FedbusError: The data cannot be read, or an argument does not fit them.
    """
    if unknown := options.keys() - OPTIONS.keys():
        raise TypeError(f"prepare() got an unexpected keyword argument {min(unknown)!r}")
    # A text names the column with the users. Anything else is the user of each example.
    owners = None if isinstance(options.get("user"), str) else options.pop("user", None)
    passed_on = _as_fields(options)
    if isinstance(like, Dataset):
        like = like.folder / USERS
    folder = Path(out) if out is not None else _temporary.enter_context(temporary_folder("data"))
    request = Preparation(
        _source(source),
        folder,
        like=None if like is None else Path(like),
        held_out=_source(held_out),
        default_share=HELD_OUT_SHARE,
        # Keep the colours and more pixels of photos, instead of reducing them to the bundled model's format.
        **passed_on,
    )
    prepared = prepare_data(with_tables(request, owners))
    users, evaluated = prepared.datasets
    for finding in users.manifest.findings:
        logging.getLogger("fedbus").warning(with_local_pages(_in_python(finding)))
    return Dataset(folder, summarise(users.manifest.name, users, evaluated, prepared.notes))


def _as_fields(options: Mapping[str, Any]) -> dict[str, Any]:
    """Return arguments of ``prepare`` with the names and the types of the fields of ``Preparation``."""
    fields = {}
    for name, value in options.items():
        if value is None:
            continue
        option = OPTIONS[name]
        if option.is_repeated and isinstance(value, str):
            value = [value]
        fields[option.field_name] = Path(value) if option.is_path else value
    return fields


def _source(source: object) -> Any:
    return Path(source) if isinstance(source, str | os.PathLike) else source


def _lines(summary: DataSummary) -> Iterator[str]:
    """Yield the lines of a printed dataset. All but the first one begin with a heading, which may be blank."""
    yield f"{summary.name}: {summary.examples:,} examples for training, {summary.held_out:,} for evaluation"
    predicted = f"{summary.label}: " if summary.label else ""
    if summary.quantity is not None:
        yield _line("predicts", f"{predicted}{summary.quantity.low:g} to {summary.quantity.high:g}")
    elif summary.classes:
        counts = [f"{found.name} ({found.users + found.held_out:,})" for found in summary.classes]
        yield _line("classes", predicted + some_of(counts, _SHOWN_NAMES))
    else:
        yield _line("contains", summary.form)
    width = max((len(column.name) for column in summary.columns), default=0)
    for number, column in enumerate(summary.columns):
        yield _line("columns" if number == 0 else "", f"{column.name:<{width}}  {column.type:<9}  {column.content}")
    if summary.left_out:
        yield _line(
            "left out", some_of([f"{column.name} ({column.reason})" for column in summary.left_out], _SHOWN_NAMES)
        )
    if summary.skipped:
        reasons = [f"{skipped.source} ({skipped.reason})" for skipped in summary.skipped]
        if summary.skipped_count <= _SHOWN_SKIPPED:
            yield _line("skipped", some_of(reasons, _SHOWN_SKIPPED))
        else:
            yield _line("skipped", f"{summary.skipped_count:,}, such as {reasons[0]}")
    for number, note in enumerate(summary.notes):
        yield _line("notes" if number == 0 else "", with_local_pages(note))
    for finding in summary.findings:
        yield _line("warning", with_local_pages(_in_python(finding)))


def _in_python(finding: Finding) -> str:
    """Return a warning about the data, followed by the command-line options of its advice as Python arguments."""
    arguments: dict[str, Any] = {}
    options = {option.flag: option for option in options_of(Preparation).values()}
    words = iter(finding.options)
    for flag in words:
        option = options[flag]
        # Each flag but a switch is followed by its value.
        value: Any = True if option.value_type is bool else next(words)
        if option.name == "held_out":
            value = float(value)
        if option.is_repeated:
            arguments.setdefault(option.name, []).append(value)
        else:
            arguments[option.name] = value
    call = ", ".join(f"{name}={value!r}" for name, value in arguments.items())
    return escaped(f"{finding} (in Python: {call})" if call else str(finding))


def _line(name: str, text: str) -> str:
    return f"{name:<{_INDENT}}{text}".rstrip()
