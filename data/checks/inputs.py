"""Find inputs that give the label away, values that are codes, and inputs from which a model can learn nothing."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace

import numpy as np

from fedbus.data.checks.survey import MIN_PAIRS, Column, Survey, finding, repeated, words_of
from fedbus.data.findings import Finding
from fedbus.data.tables.columns import NOT_CHOSEN, NOT_WANTED
from fedbus.data.tables.content import ID, PERSON_COLUMN, ROW_NUMBER, UNIQUE_WORDS, has_sentences, is_id, may_be_id
from fedbus.data.tables.table import as_text
from fedbus.data.wording import OTHER_DATA, Note, listed, one_line, quoted

_DECIDING = 0.975
"""An input that explains this share of the label decides it. The petals of iris explain up to 0.93."""
_OUTSTANDING_CLASS, _OUTSTANDING_QUANTITY = 0.8, 0.93
"""Shares that suffice for a category, and for a number if all other inputs leave three times as much unexplained."""
_DETAIL = 0.5
"""Share from which a few further inputs are named beside one that decides a class."""
_MAX_NAMED = 12
"""Most columns in one advice."""
_MAX_STRONGEST = 8
_LATER = {"next", "future", "tomorrow", "final", "after"}
_USUAL_CODE = re.compile(r"-?(9{2,}[6-9]?|9[78]|8{2,}|7{2,})(\.9+)?")


def find_leaks(survey: Survey, explained_otherwise: Sequence[str]) -> Iterator[Finding]:
    """Find inputs that decide the label: one alone, flags that each mark one class, or the terms of a sum."""
    inputs = [it for it in survey.inputs if it.name not in explained_otherwise]
    ranked = sorted(inputs, key=lambda column: -column.explained)
    # A model with one input, or with many that decide the label, has an easy task.
    if len(survey.inputs) < 2 or not ranked:
        return
    least = _OUTSTANDING_QUANTITY if survey.is_quantity else _OUTSTANDING_CLASS
    second = ranked[1].explained if ranked[1:] else 0
    leaks = [
        it
        for it in ranked
        if it.explained >= least
        and (it.explained >= _DECIDING or _is_category(it) or 3 * (1 - it.explained) < 1 - second)
    ]
    if not (leaks or survey.is_quantity) and len(ranked) >= 10 and ranked[0].explained > max(0.6, 1.5 * second):
        leaks = ranked[:1]
    if leaks and not survey.is_quantity:
        # Where one column records the outcome, others often give its details. They would take its place.
        details = [it for it in ranked if it.explained >= _DETAIL and it not in leaks]
        leaks += details if 3 * len(details) <= len(ranked) else []
    leaks += [it for it in _siblings(survey, ranked) if it not in leaks]
    group, evidence = _terms(survey, inputs) if survey.is_quantity else _flags(survey, inputs)
    if not (group or survey.is_quantity):
        group, evidence = _factors(survey, inputs)
    if leaks and not {*leaks} < {*group} < {*survey.inputs}:
        others = f", like {listed(it.name for it in leaks[1:])}" if leaks[1:] else ""
        further = [it for it in group if it not in leaks] if len({*leaks, *group}) < len(survey.inputs) else []
        others += f", and {evidence}" if further else ""
        evidence = f"{leaks[0].name} alone explains {leaks[0].explained:.0%} of {survey.label}{others}"
        leaks += further[: max(0, _MAX_NAMED - len(leaks))]
    else:
        leaks = group
    if 0 < len(leaks) <= min(_MAX_NAMED, len(survey.inputs) - 1):
        condition = "if that is unknown at the time of a prediction"
        if any(column.content.numbers.ndim > 1 for column in leaks):
            yield finding("leak", evidence, f"{condition}, remove it from the array")
        else:
            yield finding("leak", evidence, f"{condition}, add", *repeated("--without", [it.name for it in leaks]))


def note_strongest(survey: Survey, note: Note, remedy: str) -> None:
    """Name the few inputs that say much more than most. Only their owner knows whether they are measured too late."""
    ranked = sorted(survey.inputs, key=lambda column: -column.explained)
    if len(ranked) < 3 or any(column.content.numbers.ndim > 1 for column in ranked):
        return
    least = max(2 * ranked[len(ranked) // 2].explained, 0.05 + 2 / np.sqrt(len(survey.sample)))
    if strongest := [f"{it.name} {it.explained:.0%}" for it in ranked[:_MAX_STRONGEST] if it.explained > least]:
        note(
            f"inputs that explain most of {survey.label}: "
            f"{one_line(', '.join(strongest))}; if one is known only afterwards, {remedy}"
        )


def _is_category(column: Column) -> bool:
    return column.content.kind == "words" or column.distinct == 2


def _factors(survey: Survey, inputs: Sequence[Column]) -> tuple[list[Column], str]:
    """Return the categories that follow from the class, such as an experiment's factors, and the evidence."""
    some, first = survey.sample, np.unique(survey.labels, return_index=True)[1]
    if len(first) > len(some) / MIN_PAIRS:
        return [], ""
    fixed = [
        it for it in inputs if it.distinct > 1 and (it.values[some] == it.values[first][survey.labels[some]]).all()
    ]
    combinations = {*zip(*(column.values[first].tolist() for column in fixed), strict=True)}
    if len(combinations) == len(first):
        return fixed, f"each class is one combination of {listed(column.name for column in fixed)}"
    # An honest trait such as feathers also follows from the class, but has only two values.
    coarser = [it for it in fixed if it.content.kind == "words" and it.distinct > 2]
    return coarser, f"the class decides {listed(column.name for column in coarser)}, as it does a coarser label"


def _siblings(survey: Survey, inputs: Sequence[Column]) -> list[Column]:
    """Return further outcomes beside a quantity, such as Y2 beside Y1: they are named alike, and follow it closely."""
    own, *others = ({*re.findall(r"[^\W\d]+", words_of(name))} for name in (survey.label, *(it.name for it in inputs)))
    alike = {
        it: own & words for it, words in zip(inputs, others, strict=True) if len(own ^ words) <= 2 * len(own & words)
    }
    close = [it for it, shared in alike.items() if it.explained >= (0.2 if shared & _LATER else 0.6)]
    return close if own and survey.is_quantity and 3 * len(alike) <= len(inputs) else []


def _flags(survey: Survey, inputs: Sequence[Column]) -> tuple[list[Column], str]:
    """Return the columns that leave their usual value in one class, if they mark most of it, and the evidence."""
    totals = np.bincount(survey.labels)
    flags: dict[int, dict[Column, np.typing.NDArray[np.bool]]] = {}
    for column in inputs:
        values, counts = column.tally
        if 2 * counts.max(initial=0) > len(survey.sample):
            is_set = column.values != values[counts.argmax()]
            marked = np.bincount(survey.labels[is_set], minlength=len(totals))
            label = int((marked / totals).argmax())
            purity, usual = marked[label] / max(1, marked.sum()), totals[label] / totals.sum()
            # Another test for a rare disease agrees with the label far more often than a risk factor does.
            is_test = len(values) == 2 and marked[label] >= 10 and purity >= max(1 / 3, 5 * usual)
            if is_test or (purity >= 0.98 and marked[label] >= 5 and usual ** marked[label] < 1e-6):
                flags.setdefault(label, {})[column] = is_set
    for label, found in flags.items():
        is_set, inside = np.any([*found.values()], axis=0), survey.labels == label
        # Among many classes, an honest trait can mark one, as feathers mark birds.
        is_main = label != totals.argmax() and totals[label] >= 0.6 * (totals.sum() - totals.max())
        if is_main and (share := is_set[inside].mean()) >= (0.6 if inside[is_set].mean() > 0.95 else 0.8):
            names, name = listed(column.name for column in found), quoted(survey.classes[label])
            others = f"only {is_set[~inside].mean():.0%} of the other examples"
            return [*found], f"{share:.0%} of the class {name}, but {others}, are marked by {names}"
    return [], ""


def _terms(survey: Survey, inputs: Sequence[Column]) -> tuple[list[Column], str]:
    """Return the few columns of which a quantity is a weighted sum, and the evidence."""
    some = survey.sample[:500]
    columns = [it for it in inputs if it.content.kind == "number" and np.isfinite(it.values[some]).all()][:50]
    values = np.column_stack([*(column.values[some] for column in columns), survey.labels[some]])
    if not 0 < 5 * len(columns) < len(some):
        return [], ""
    values = (values - values.mean(axis=0)) / (values.std(axis=0) + 1e-30)
    weights = np.linalg.lstsq(values[:, :-1], values[:, -1])[0]
    is_sum = np.var(values[:, :-1] @ weights - values[:, -1]) < 1e-3
    terms = [column for column, weight in zip(columns, weights, strict=True) if is_sum and abs(weight) > 0.02]
    return terms, f"{survey.label} is a weighted sum of {listed((column.name for column in terms), _MAX_NAMED)}"


def find_codes(survey: Survey) -> Iterator[Finding]:
    """Find frequent values far outside the other values of their column."""
    columns = [it for it in survey.inputs if it.content.kind == "number" and not it.is_date]
    if survey.is_quantity and survey.origin:
        columns.append(Column(survey, survey.label, survey.origin.contents[survey.label], survey.labels, ""))
    known = {code for column in columns for code in _codes(column, set())}
    found = [(column, code) for column in columns for code in _codes(column, known)] if known else []
    if not found:
        return
    column, code = max((it for it in found if _codes(it[0], set())), key=lambda it: np.mean(it[0].values == it[1]))
    rest = column.values[~np.isin(column.values, [np.inf, *known])]
    others = dict.fromkeys(other.name for other, _ in found if other is not column)
    named = []
    for it, value in found:
        is_common = len(found) > 3 and all((other, value) in found for other in columns if value in other.tally[0])
        name = it.name.rpartition("[")[0] if it.content.numbers.ndim > 1 else it.name
        named.append(f"{value:.7g}" if value and is_common and name != survey.label else f"{name}={_text(value)}")
    yield finding(
        "codes",
        f"{column.name} is {_text(code)} in {np.mean(column.values == code):.0%} of the examples, and otherwise "
        f"{rest.min():g} to {rest.max():g}" + (f" (likewise {listed(others)})" if others else ""),
        "if that means a missing value, add",
        *repeated("--gap-code", [*dict.fromkeys(named)][:_MAX_NAMED]),
        *(() if survey.options.gaps else ("--gaps", "fill")),
        doubtful=survey.label in (column.name, *others),
    )


def _text(code: float) -> str:
    """Return a code as it was written, also if it was stored as float32."""
    return str(as_text(code if code.is_integer() or float(np.float32(code)) != code else np.float32(code)))


def _codes(column: Column, known: set[float]) -> list[float]:
    """Return the codes among the smallest and the largest values. Codes of other columns need less evidence."""
    values, counts = column.tally
    found: list[float] = []
    # Questionnaires have neighbouring codes, such as 98 for "unknown" and 99 for "no answer".
    for sign, ends in ((sign, ends) for sign in (1, -1) for ends in (3, 2, 1)):
        codes, rest, weights = values[::sign][:ends].tolist(), values[::sign][ends:], counts[::sign][ends:]
        if len(rest) < 2:
            continue
        count, is_known = int(counts[::sign][:ends].sum()), known.issuperset(codes)
        if not is_known and count < max(3 * ends, len(column.survey.sample) / 100):
            continue
        gap, span, share = abs(rest[0] - codes[-1]), abs(rest[-1] - rest[0]), count / counts.sum()
        if codes == [0] and sign == 1:
            low, middle, high = rest[np.searchsorted(weights.cumsum(), np.array([0.16, 0.5, 0.84]) * weights.sum())]
            is_far = is_known or (share < 0.4 and middle > 2 * (high - low) and gap > (high - low) / 2)
            is_code = is_far and share < 0.6 and len(rest) >= 15 and gap > 4 * np.median(np.diff(rest))
        elif sign == 1 and codes[-1] < 0 <= rest[0]:
            # A scale can begin at -1, and a standardised column anywhere.
            is_whole = all(code.is_integer() for code in codes)
            is_apart = gap > 2 * (rest[1] - rest[0]) or (ends == 1 and len(rest) >= 15 and count > 5 * weights[0])
            is_code = is_apart and (is_whole or (gap > span and share < 0.5))
        elif is_known or all(_USUAL_CODE.fullmatch(_text(code)) for code in codes):
            is_code = gap > span / 3 and gap > 3 * np.abs(np.diff(rest)).mean()
        else:
            is_code = ends == 1 and gap > 2 * span and len(rest) >= 15 and share < 0.5
        if is_code:
            found += codes
            values, counts = rest[::sign], weights[::sign]
    return found


def find_emptiness(survey: Survey, persons: Column | None) -> Iterator[Finding]:
    """Find that only ids and times are inputs, or that a column which says more than the inputs is left out."""
    options, label = survey.options, survey.label
    unused = [it for it in survey.columns if it.left_out not in ("", NOT_CHOSEN, NOT_WANTED)]
    unused = [it for it in unused if it.name not in options.without]
    texts = [it for it in unused if has_sentences(it.content.cells)]
    if texts and survey.origin and survey.parts[0].vocabulary and not options.text:
        yield finding(
            "pairs",
            f"a model reads only {survey.origin.subject} and not {texts[0].name}, because fedbus does not learn from "
            "pairs of sentences",
            f"join them as in {OTHER_DATA}, or choose one, as with",
            *("--text", texts[0].name, "--label", label),
        )
    if not survey.inputs or options.column:
        return
    measured = [it for it in survey.inputs if not (it.is_date or it is persons or _names_things(it))]
    best = max([0.01, *(column.explained for column in measured)])
    names = listed(column.name for column in survey.inputs)
    lack = f"no input explains more than {best:.0%} of {label}" if measured else f"only ids and times remain ({names})"
    if best < 0.05:
        texts += [it for it in unused if it.left_out == UNIQUE_WORDS and _has_phrases(it)]
    if texts and (best < 0.15 or all(column.distinct <= 20 for column in measured)):
        lack = lack if best < 0.15 else f"the inputs may be further labels or votes on them ({names})"
        evidence = f"the texts of {texts[0].name} are left out, and {lack}"
        yield finding("empty", evidence, "to classify them, add", "--text", texts[0].name, "--label", label)
    elif measured and (hours := [it for it in _hours(survey) if it.explained > max(0.3, 2 * best)]):
        evidence = (
            f"the hour of {hours[0].name} explains {hours[0].explained:.0%}, but a date is one number, and {lack}"
        )
        yield finding("empty", evidence, f"add columns for hour and weekday, as in {OTHER_DATA}")
    elif not measured:
        has_items = any(column.left_out == ID for column in unused)
        task = "ratings of items by users" if has_items else "values to forecast from earlier ones"
        yield finding("empty", f"{lack} as inputs", f"if these are {task}, see {OTHER_DATA}")
    elif better := [
        it
        for it in unused
        if it.explained > max(0.5, 2 * best)
        and (it.content.kind == "number" or it.distinct <= 50)
        and not (it is persons or it.is_time or ((_names_things(it) or it.left_out == ROW_NUMBER) and it.distinct > 50))
        and len(it.neighbours.all) >= 50
    ]:
        column = max(better, key=lambda column: column.explained)
        evidence = f"{column.name} is left out ({column.left_out}) and explains {column.explained:.0%}, while {lack}"
        every = [column.name, *(it.name for it in survey.schema.columns)] if survey.schema else []
        if len(every) > _MAX_NAMED:
            yield finding("empty", evidence, "to use it, name it and each other input with --column")
        else:
            yield finding("empty", evidence, "to use it, add", *repeated("--column", every))


def _hours(survey: Survey) -> Iterator[Column]:
    """Yield the hour of the day of each input with dates that span more than a week."""
    for it in survey.inputs:
        if it.content.kind == "date" and it.distinct and np.ptp(it.tally[0]) > 7:
            yield replace(it, values=np.rint(np.nan_to_num(it.values, posinf=0) % 1 * 24))


def _names_things(column: Column) -> bool:
    """Return whether a column has ids or persons, by its name."""
    name, content = column.name, column.content
    is_index = words_of(name) in ("idx", "index", "item", "timestamp") or column.left_out == "it has no name"
    return is_index or bool(PERSON_COLUMN.fullmatch(name)) or is_id(name, content) or may_be_id(name, content)


def _has_phrases(column: Column) -> bool:
    cells = column.content.cells.values[:100] if column.content.cells else ()
    return sum(str(cell).count(" ") for cell in cells) >= 2 * len(cells)
