"""Read a site's table as the rows of a fit, which is a linear or additive model that is solved from sums.

The table first passes the same ``Encoder`` and checks as for a neural network. That fills missing values (gaps) and
rounds numeric labels, so the exact values are then read again from the cells, which the examples' ``origin`` points to.

The ``Study`` describes the model's variables. A categorical variable has ``levels``. In a survival analysis, the label
is a time, and ``study.event`` is the column that says whether the event occurred.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from fedbus.agents.core.fits.interface import LARGEST_TOTAL, Floats
from fedbus.agents.core.fits.study import Rows, Study
from fedbus.agents.runtime.prepared_rows import PreparedRows
from fedbus.agents.tools.sites.data_files import opened_data
from fedbus.agents.tools.sites.encoder import Encoder
from fedbus.agents.tools.sites.learner import SiteProblemError, SiteRun, SiteSetup
from fedbus.agents.tools.sites.site_data import checked_findings, keep_findings
from fedbus.agents.tools.sites.split_history import keep_split, read_split
from fedbus.data.class_names import as_classes
from fedbus.data.errors import PreparationError
from fedbus.data.examples import Examples
from fedbus.data.tables.content import Content, read_as
from fedbus.data.tables.encode import encode
from fedbus.data.tables.origin import Origin
from fedbus.data.wording import quoted

UNKNOWN_CLASS = -1
"""The label of a row whose class the run lacks. The encoder has refused such a class unless it is rare."""


def read_rows(setup: SiteSetup, run: SiteRun, study: Study) -> tuple[Rows, int]:
    """Return the site's labelled rows, and the number of training rows. These come first, and held-out rows follow.

    Also store the findings of the data checks, and the split into both parts, which later runs have to repeat.

    Raises:
        SiteProblemError: the data are unusable for this run.
    """
    with opened_data(setup) as (source, note):
        # Divide the rows into a training and a held-out part, in keeping with the split that the site has stored.
        division = source.divided(read_split(run))
        encoder = Encoder(setup, run, source, note)
        parts = [encoder.examples(part) for part in division.parts()]
        # ``columns`` is an array [variables, rows], with the inputs, the label and any event.
        rows = Rows(study, np.hstack([_rows_of(part, run, study).columns for part in parts]))
        _check_outcomes(rows, setup)
        # Findings are warnings of likely mistakes in the data. They are stored with a fingerprint of the examples.
        # ``trains`` records that the site has enough examples to take part.
        findings = checked_findings(parts, source, setup, run, note)
        keep_findings(run, findings, division.fingerprint(), trains=True)
    keep_split(run, division.split)
    _check_magnitudes(rows, sites=run.started.config.users)
    training = parts[0]
    return rows, len(training)


def _rows_of(examples: Examples, run: SiteRun, study: Study) -> Rows:
    """Return the exact inputs and outcomes of these examples, with NaN for missing values."""
    origin = examples.origin
    if origin is None:
        # These examples come from `fedbus data prepare`, and their cells are gone.
        if study.event:
            raise PreparationError("a prepared table has no events", hint="name the table itself")
        return PreparedRows(run.dataset).rows(examples.values, _class_indices(examples, run.dataset.classes))
    assert examples.table is not None
    # Encode the cells again. In the examples, gaps are filled with the mean, and cannot be told from real values.
    # ``known=True`` only omits notes on unusual values. ``origin.rows`` then picks the examples' rows from the file's.
    values, _ = encode(origin.contents.table, examples.table.columns, origin.contents, known=True)
    values = values[origin.rows]
    if study.label.levels:
        return Rows.of_encoded(study, values, _class_indices(examples, study.label.levels))
    # The label is a number or a survival time, which the examples have only in rounded form.
    cells = origin.contents.table.cells(study.label.name)
    content = read_as("number", cells, origin.contents.notation, unit=study.label.unit)
    numbers = content.numbers.ravel()[origin.rows]
    if study.event is None:
        return Rows.of_encoded(study, values, numbers)
    _check_times(numbers, study.label.name, origin)
    return Rows.of_encoded(study, values, numbers, _events(study.event.name, origin))


def _class_indices(examples: Examples, classes: Sequence[str]) -> np.typing.NDArray[np.int64]:
    index_of = {name: index for index, name in enumerate(classes)}
    names = as_classes([entry.label or "" for entry in examples.entries], classes)
    return np.array([index_of.get(name, UNKNOWN_CLASS) for name in names], np.int64)


def _check_times(times: Floats, name: str, origin: Origin) -> None:
    if times.min() < 0:
        table = origin.contents.table
        row = table.row(int(origin.rows[times.argmin()]))
        message = f"{table.source}, {row}: {name} is {times.min():g}, and a time cannot be negative"
        raise SiteProblemError("negative_time", message, hint="correct it, or empty the cell", column=name)


def _events(name: str, origin: Origin) -> Floats:
    """Return 1 for each row with an event, 0 for a censored one, and NaN for a gap. Raise SiteProblemError."""
    table = origin.contents.table
    content: Content = origin.contents[name]
    if content.kind != "number":
        content = read_as("yes-no", table.cells(name), origin.contents.notation)
    events = content.numbers.ravel().astype(np.float64)
    other_numbers = np.flatnonzero(~np.isin(events, (0, 1)) & ~np.isnan(events))
    if content.unreadable or len(other_numbers):
        if content.unreadable:
            # Some cells could not be parsed, and ``example`` is one of them.
            row, cell = content.example
        else:
            row = other_numbers[0]
            cell = f"{events[row]:g}"
        raise SiteProblemError(
            "unreadable_column",
            f"{table.source}, {table.row(row)}: the event {name} is {quoted(cell)}",
            hint="write 1 or yes for an event, and 0 or no for a censored row",
            column=name,
        )
    return events[origin.rows]


def _check_outcomes(rows: Rows, setup: SiteSetup) -> None:
    """Refuse a table without events or with one class, which usually is a wrong export. --min-count 1 allows both."""
    label = rows.study.label
    event = rows.study.event
    hint = "check the column; if it is right, join with --min-count 1, or ask the coordinator to leave this site out"
    if setup.min_count <= 1:
        return
    if event and not (rows.events == 1).any():
        message = f"no row of {setup.data} has an event in {quoted(event.name)}"
        raise SiteProblemError("no_events", message, hint=hint, column=event.name)
    if label.levels and len(np.unique(rows.labels)) < 2:
        message = f"all rows of {setup.data} have the same class in {quoted(label.name)}"
        raise SiteProblemError("one_class", message, hint=hint, column=label.name)


def _check_magnitudes(rows: Rows, sites: int) -> None:
    """Raise SiteProblemError if a column's sum of squares is too large for the fixed-point numbers of an update.

    The total over all sites must not exceed ``LARGEST_TOTAL``, so each site may use an equal share of that.
    """
    for variable, values in zip(rows.study.variables, rows.columns, strict=True):
        squares = variable.standardised(values) ** 2
        if not variable.levels and np.nansum(squares) > LARGEST_TOTAL / sites:
            raise SiteProblemError(
                "too_large",
                f"{variable.name} has the number {values[np.nanargmax(squares)]:g}, and the run expects about "
                f"{variable.centre:.4g}",
                hint="correct it; if it stands for a gap, empty the cell",
                column=variable.name,
            )
