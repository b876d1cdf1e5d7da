"""Present the result of a fit as tables: complete in ``coefficients.csv``, and rounded for the terminal."""

from __future__ import annotations

from collections.abc import Iterator

from fedbus.agents.core.schemas.fits import WARNING, Effect, FitResult
from fedbus.data.wording import number_of, one_line
from fedbus.result_tables.text import TextTable
from fedbus.result_tables.typed import ResultTable, as_csv
from fedbus.statistics.estimate_text import p_text, ratio_of

COEFFICIENTS = "coefficients.csv"
NOTES = "coefficients-notes.txt"
_NOTES_HEADING = f"Notes on {COEFFICIENTS}"
_INTERCEPT = "(intercept)"
_SHOWN_EFFECTS = 60
"""Most effects in the terminal. The files have all."""


def coefficients_table(result: FitResult) -> ResultTable:
    """Return a row for each effect, with its odds ratio or hazard ratio if the model has such ratios.

    Any warnings follow in a last column, so that they stay with each estimate that is copied elsewhere.
    """
    texts = ("outcome", "column", "level", "reference", "unit")
    numbers = ["estimate", "standard_error", "ci_low", "ci_high", "p_value"]
    if ratio := result.ratio.replace(" ", "_"):
        numbers += [ratio, f"{ratio}_low", f"{ratio}_high"]
    warnings = {"warning": " ".join(result.warnings)} if result.warnings else {}
    rows = []
    for effect in result.effects:
        names = effect.outcome, effect.column or _INTERCEPT, effect.level, effect.reference, effect.unit
        estimates = effect.estimate, effect.standard_error, effect.low, effect.high, effect.p_value
        ratios = _ratios(effect) if ratio else []
        rows.append((*names, *estimates, *ratios, *warnings.values()))
    columns: dict[str, type] = {**dict.fromkeys(texts, str), **dict.fromkeys(numbers, float)}
    return ResultTable(columns | dict.fromkeys(warnings, str), rows, notes=tuple(result_in_words(result)))


def coefficient_files(result: FitResult) -> dict[str, bytes]:
    """Return ``coefficients.csv`` and its notes by their names."""
    notes = "\n\n".join([_NOTES_HEADING, *result_in_words(result)]) + "\n"
    return {COEFFICIENTS: as_csv(coefficients_table(result)).encode(), NOTES: notes.encode()}


def _ratios(effect: Effect, step: float = 1.0) -> list[float]:
    """Return the odds or hazard ratio for an increase of the column by ``step``, and the ends of its interval."""
    return [ratio_of(step * value) for value in (effect.estimate, effect.low, effect.high)]


def effects_table(result: FitResult) -> TextTable:
    """Return the effects that have a p-value, for the terminal. The curves of an additive model are in the report."""
    of_columns = [effect for effect in result.effects if effect.kind != "intercept"]
    tested = [effect for effect in of_columns if effect.p_value is not None]
    # With more than two classes, a column has effects on several of them, so each row names its class (``outcome``).
    has_outcomes = len(result.classes) > 2
    rows = []
    for effect in tested[:_SHOWN_EFFECTS]:
        assert effect.p_value is not None
        step = effect.usual_step
        plain = [step * value for value in (effect.estimate, effect.low, effect.high)]
        middle, low, high = map(_three_digits, _ratios(effect, step) if result.ratio else plain)
        compared = f"{effect.level} vs {effect.reference}" if effect.level else f"per {step:,g} {effect.unit}"
        name = f"{effect.outcome}: {effect.column}" if has_outcomes else effect.column
        rows.append((one_line(name), one_line(compared), middle, f"{low} to {high}", p_text(effect.p_value)))
    caption = f"{COEFFICIENTS} has {len(tested) - len(rows):,} more" if len(tested) > len(rows) else ""
    return TextTable(caption, ("column", "", result.ratio or "coefficient", "95 % interval", "p"), rows, labels=2)


def _three_digits(value: float) -> str:
    """Format a number with three significant digits, but write one from 100 to a billion in full."""
    return f"{value:,.0f}" if 100 <= abs(value) < 1e9 else f"{value:#.3g}"


def result_in_words(result: FitResult) -> Iterator[str]:
    """Yield the warnings, the model with its rows, the other notes, and the method."""
    for warning in result.warnings:
        yield one_line(f"{WARNING}{warning}")
    yield title_with_rows(result)
    yield from map(one_line, (*result.other_notes, result.method))


def title_with_rows(result: FitResult) -> str:
    """Return the title, with the number of rows unless it has that already."""
    rows = number_of(result.description.rows, "rows")
    return one_line(result.title if rows in result.title else f"{result.title}, from {rows}")
