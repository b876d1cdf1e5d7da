"""Check a baseline table or curves against their limits, before anything of that size is computed."""

from __future__ import annotations

from fedbus.statistics.studies import limits
from fedbus.statistics.studies.descriptions.counting import group_names
from fedbus.statistics.studies.descriptions.grid import step_count
from fedbus.statistics.studies.plan import BaselineEntry, CurvesEntry


def size_problem(entry: BaselineEntry | CurvesEntry) -> str:
    """Return the limit that an entry exceeds with what to do, or an empty text."""
    groups = len(group_names(entry.by))
    if not 1 <= groups <= limits.MAX_GROUPS:
        return f"the groups need a factor with at most {limits.MAX_GROUPS} levels; merge categories, or use cut()"
    if isinstance(entry, CurvesEntry):
        most = limits.MAX_CURVE_STEPS // groups
        if step_count(entry) > most:
            return f"each of these curves can have at most {most:,} steps; raise 'every', or lower 'until'"
        return ""
    counts = groups * sum(len(variable.levels) for variable in entry.variables)
    means = groups * sum(not variable.levels for variable in entry.variables)
    if counts > limits.MAX_BASELINE_COUNTS or means > limits.MAX_BASELINE_MEANS:
        return (
            f"the table can have at most {limits.MAX_BASELINE_COUNTS:,} counts of levels and "
            f"{limits.MAX_BASELINE_MEANS:,} means; leave out columns, or merge categories"
        )
    return ""
