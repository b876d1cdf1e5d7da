"""Cases of fits that the dashboard repeats: the view of their run, and coefficients.csv."""

from __future__ import annotations

from typing import Any

from fedbus.agents.core.schemas.events import RoundStarted, RunFinished
from fedbus.agents.core.schemas.fits import MAX_FIT_ROUNDS, Effect, FitResult, RowsDescription
from fedbus.result_tables.typed import as_csv
from fedbus.runs.views.run import RunView
from fedbus.statistics.fit_tables import coefficients_table
from tests.support.builders import RUN, assigned, config, planned, run_started
from tests.vectors.view_case import Case, closed, evaluated, published, update

NAMES = ("", "=1+1", "-2.5", "-2+3", "@a", 'a "b", c', "two\nlines\x1b\x00\x9b\u202e")
"""Texts that need an apostrophe, quotes or escapes in a CSV file, and similar ones that do not."""
ERRORS = (0.25, 1.5e-5, 1e-4, 2e-12, 3.0, 1e16, 123456.789)
"""Numbers in each notation of Python."""


def converging_fit() -> Case:
    """Return a fit whose last round has a lower score than the one before."""
    case = Case(RunView(RUN))
    case.add(run_started(config(rounds=MAX_FIT_ROUNDS, users=2).model_copy(update={"fit": "linear"})))
    for number, accuracy in enumerate((0.5, 0.8, 0.7), 1):
        case.add(RoundStarted(run=RUN, round=number))
        case.add(planned(2, 2, round=number).model_copy(update={"sums": 40 * number}))
        for user in ("u0", "u1"):
            case.add(assigned(user, round=number))
            case.add(update(user, round=number))
        case.look()
        case.add(closed(case.view.sequence, round=number))
        case.add(published(number))
        case.add(evaluated(number, accuracy).model_copy(update={"calibration": ()}))
    case.add(RunFinished(run=RUN, status="completed", reason="the fit has converged in 3 rounds", rounds=3))
    return case


def coefficient_cases() -> list[dict[str, Any]]:
    """Return a result with ratios and one without, each with its file."""
    results = [_result(ratio) for ratio in ("odds ratio", "")]
    return [{"result": each.model_dump(mode="json"), "csv": as_csv(coefficients_table(each))} for each in results]


def _result(ratio: str) -> FitResult:
    return FitResult(
        title="",
        method="",
        family="classes" if ratio else "quantity",
        classes=(),
        ratio=ratio,
        predicts="",
        description=RowsDescription(rows=0, incomplete=0, lines=()),
        effects=tuple(map(_effect, NAMES, ERRORS, strict=True)),
        notes=("Warning: Rows, repeated.", "A note.", "The sites' rules may differ.") if ratio else (),
    )


def _effect(name: str, error: float) -> Effect:
    """Return an effect with the ratios 1, 0 and infinity. The last digit of others differs between libraries."""
    return Effect(
        kind="level",
        outcome="ill",
        column=name,
        level=name,
        reference="none",
        unit="mg",
        usual_step=1,
        estimate=0,
        standard_error=error,
        low=-800,
        high=705,
        p_value=0.5 if name else None,
    )
