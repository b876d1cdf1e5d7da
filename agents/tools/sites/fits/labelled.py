"""Keep the rows of a site that have a label, and refuse outcomes and numbers that a fit cannot use."""

from __future__ import annotations

import numpy as np

from fedbus.agents.core.fits.study import Rows, Study
from fedbus.agents.tools.sites.fits.reading import ReadRows, read_rows
from fedbus.agents.tools.sites.learner import SiteProblemError, SiteRun, SiteSetup
from fedbus.agents.tools.sites.table_fit import MAP_HINT
from fedbus.data.tables.notation import numbers_in
from fedbus.data.wording import listed, quoted


def labelled_rows(setup: SiteSetup, run: SiteRun, study: Study) -> tuple[Rows, int]:
    """Return the site's labelled rows, and the number of training rows, which come first. Raise SiteProblemError."""
    read = read_rows(setup, run, study)
    _check_misfits(read, setup)
    has_label = ~np.isnan(read.rows.labels)
    rows = read.rows if has_label.all() else read.rows[has_label]
    _check_outcomes(rows, setup)
    return rows, int(np.count_nonzero(has_label[: read.training]))


def _check_misfits(read: ReadRows, setup: SiteSetup) -> None:
    """Refuse a frequent class that the run lacks, a wrong event, a negative time and a huge number."""
    study = read.rows.study
    for index, misfit in read.misfits.items():
        variable = study.variables[index]
        name = variable.name
        cells = [*misfit.cells]
        numbers = numbers_in(cells, ".")
        if variable.levels:
            if unknown := sorted(cell for cell in cells if misfit.cells[cell] >= setup.min_count):
                classes = listed(variable.levels, 20)
                message = f"this site has the class {listed(map(quoted, unknown))}, and the run only {classes}"
                raise SiteProblemError("unknown_class", message, hint=MAP_HINT)
        elif variable is study.event:
            message = f"{misfit.place}: the event {name} is {quoted(cells[0])}"
            hint = "write 1 or yes for an event, and 0 or no for a censored row"
            raise SiteProblemError("unreadable_column", message, hint=hint, column=name)
        elif study.event and variable is study.label and (numbers < 0).any():
            message = f"{misfit.place}: {name} is {np.nanmin(numbers):g}, and a time cannot be negative"
            raise SiteProblemError("negative_time", message, hint="correct it, or empty the cell", column=name)
        elif not variable.is_yes_no and not np.isnan(numbers).all():
            message = f"{name} has the number {np.nanmax(numbers):g}, and the run expects about {variable.centre:.4g}"
            hint = "correct it; if it stands for a gap, empty the cell"
            raise SiteProblemError("too_large", message, hint=hint, column=name)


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
