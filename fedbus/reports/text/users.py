"""Format how well a run's model serves its single users, for ``fedbus users`` and ``fedbus report``.

Hostile users do not count.
"""

from __future__ import annotations

from rich.markup import escape
from rich.table import Table

from fedbus.agents.core.schemas.measures import ACCURACY
from fedbus.agents.core.views.chance import shown_change
from fedbus.data.wording import number_of
from fedbus.result_tables.terminal import ruled_table
from fedbus.runs.views.user_statistics import MeasuredOn, UserSummary

_MEASURED_EXAMPLES: dict[MeasuredOn, str] = {
    "held-back": "each user's local test set",
    "classes": "the test examples, weighted by the classes of each user's labels",
}
"""The examples on which the accuracy was measured, for the end of a sentence."""
_ROW_TITLES = {
    "mean": "mean",
    "weighted_mean": "mean, weighted by examples",
    "standard_deviation": "standard deviation",
    "worst_tenth": "worst tenth of the users",
    "best_tenth": "best tenth of the users",
}
"""The title of each row, by the name of its field in ``summary.before``, ``after`` and ``alone``."""


def users_table(summary: UserSummary, measure: str = ACCURACY.name, *, with_base: bool = True) -> Table:
    """Return a table with the means and the spread over the users, after the run and ``with_base`` also before it."""
    table = _users_table(summary, f"{measure} of the users", with_base=with_base)
    for name, text in _ROW_TITLES.items():
        before = getattr(summary.before, name) if with_base else None
        after = getattr(summary.after, name)
        table.add_row(text, *_before_and_after(before, after, getattr(summary.alone, name, None)))
    return table


def lowest_users_table(summary: UserSummary, measure: str = ACCURACY.name, *, with_base: bool = True) -> Table:
    """Return a table of the users with the lowest accuracy after the run."""
    table = _users_table(summary, f"lowest {measure}", "examples", with_base=with_base)
    for user in summary.lowest:
        before = user.before if with_base else None
        table.add_row(escape(user.user), str(user.examples), *_before_and_after(before, user.after, user.alone))
    return table


def _users_table(summary: UserSummary, *headings: str, with_base: bool) -> Table:
    """Return an empty table with these first columns, and those of ``_before_and_after``."""
    alone = [] if summary.alone is None else ["local-only"]
    after = f"round {summary.round}"
    scores = ["base", after, "points"] if with_base else [after]
    table = ruled_table((*headings, *scores, *alone), pad_edge=False)
    table.columns[0].no_wrap = True
    return table


def _before_and_after(before: float | None, after: float, alone: float | None) -> list[str]:
    """Return the cells of a row: both accuracies, their difference in percentage points, and any accuracy alone."""
    cells = [ACCURACY.text(after)]
    if before is not None:
        cells = [ACCURACY.text(before), *cells, f"{100 * shown_change(ACCURACY, before, after):+.1f}"]
    return cells if alone is None else [*cells, ACCURACY.text(alone)]


def users_caption(summary: UserSummary, *, with_base: bool = True) -> str:
    """Return sentences that say what the table counts, and on what the accuracy was measured."""
    counts = [f"{summary.better} score higher", f"{summary.worse} lower, chance included"] if with_base else []
    if summary.hostile:
        counts.append(f"{number_of(summary.hostile, 'Byzantine users')} left out")
    if summary.unmeasured:
        counts.append(f"{number_of(summary.unmeasured, 'users')} without a result")
    users = number_of(summary.users, "users")
    sentences = [
        f"{users}: {', '.join(counts)}." if counts else f"{users}.",
        f"Measured on {_MEASURED_EXAMPLES[summary.measured_on]}.",
    ]
    if summary.personal:
        sentences.append("After the run, each user has a personal model.")
    if summary.wrong_labels:
        sentences.append(f"The run made {summary.wrong_labels:.0%} of their labels wrong on purpose.")
    if summary.alone is not None:
        model = "personal" if summary.personal else "shared"
        sentences.append(
            f"For {number_of(summary.better_than_alone or 0, 'users')}, the {model} model is better than their "
            f"local-only baseline, and for {summary.worse_than_alone} it is worse."
        )
    return " ".join(sentences)
