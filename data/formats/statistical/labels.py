"""Decide whether a column with value labels has categories or a measurement, and what each of its codes means.

Many files label 999 as "refused" without declaring it missing. So a labelled code counts as an amount only with
evidence. Any other becomes a word among the numbers, which a fit refuses until the analyst declares it missing.
"""

from __future__ import annotations

import math
import re
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any

from numpy.typing import NDArray

from fedbus.data.tables.column_arrays import object_column
from fedbus.data.tables.label_meanings import meaning_of
from fedbus.data.tables.marks import NO, YES, is_missing
from fedbus.data.tables.notation import numbers_in
from fedbus.data.tables.spellings import plain
from fedbus.data.tables.table import as_text
from fedbus.data.tables.value_labels import ValueLabel, ValueLabels, label_key

Code = float | str
Labels = Mapping[Code, str]
_NO_ANSWER = re.compile(
    r"(?i)\b(missing|unknown|refus\w*|declined|skipped|inapplicable|no (answer|data|response)|do(n.?t| not) know"
    r"|not (a[psnv]\w+|done|known|measured|recorded|reported|stated|sure|tested)|^(dk|iap|niu|n/?a)$"
    r"|fehlend|unbekannt|verweigert|keine angabe|wei(ß|ss) nicht|nicht (erhoben|gemessen)"
    r"|manquante?|inconnue?|ne sait pas|desconocid[oa]|no (sabe|contesta)|onbekend)\b"
)
_USUAL_MISSING_CODE = re.compile(r"-.*|[89]|9[9.]*[6-9]|([678])\1+")
_SCALE_POINTS = (*range(8), 10, 100)
"""Codes whose labels usually describe a point of a scale, as in 0 = "no pain" and 10 = "worst pain"."""


def with_labels(column: NDArray[Any], labels: Labels) -> tuple[NDArray[Any], ValueLabels]:
    """Return a column of codes as a table has it, and the meanings of its labelled cells."""
    import pandas

    labels = {code: plain(label) or _text(code) for code, label in labels.items()}
    rows, distinct = pandas.factorize(column)
    codes = distinct.tolist()
    unlabelled = [code for code in codes if code not in labels]
    are_categories = column.dtype == object or _are_categories(labels, len(unlabelled))
    meanings = _meanings(labels, unlabelled, are_categories=are_categories)
    # The index of a missing value is -1, which chooses the last cell.
    cells = [meanings[code].cell if code in meanings else code for code in codes]
    if cells != codes:
        column = object_column([*cells, ""])[rows]
    return column, ValueLabels(tuple(meanings.values()), are_categories)


def _text(code: Code) -> str:
    return as_text(code) or ""


def _are_categories(labels: Labels, unlabelled: int) -> bool:
    """Return whether at least two codes name answers, and fewer different values have no label."""
    answers = [code for code, label in labels.items() if not _NO_ANSWER.search(label)]
    if unlabelled:
        answers = [code for code in answers if not _USUAL_MISSING_CODE.fullmatch(_text(code))]
    return len(answers) > max(1, unlabelled)


def _meanings(labels: Labels, unlabelled: Sequence[Code], *, are_categories: bool) -> dict[Code, ValueLabel]:
    written = dict(zip(labels, _numbers_of([*labels.values()]), strict=True))
    hides_codes = are_categories and _have_misleading_codes(labels, written)
    numbers = written if hides_codes else _amounts(labels, unlabelled)
    answers = _answers(labels, numbers)
    uses = Counter(map(label_key, labels.values()))
    meanings = {}
    for code, label in labels.items():
        full_name = f"{label} ({_text(code)})"
        is_unique = uses[label_key(label)] == 1
        word = label if is_unique and not is_missing(label) else full_name
        # In a measurement, a label that is a number would also name the cells with that number.
        is_name = is_unique and (are_categories or written[code] is None)
        names = [label] if is_name else []
        if not hides_codes:
            names.append(_text(code))
        among_numbers = full_name if numbers[code] is None else code
        cell = word if are_categories else among_numbers
        meanings[code] = ValueLabel(cell, word, full_name, tuple(names), numbers[code], answers[code])
    return meanings


def _have_misleading_codes(labels: Labels, written: Mapping[Code, float | None]) -> bool:
    """Return whether a label could be taken for another code. Stata's `encode` gives "0" and "1" the codes 1 and 2."""
    keys = {label_key(_text(code)) for code in labels}
    for code, label in labels.items():
        looks_like_code = written[code] is not None or label_key(label) in keys
        if looks_like_code and label_key(label) != label_key(_text(code)):
            return True
    return len(keys) < len(labels)


def _amounts(labels: Labels, unlabelled: Sequence[Code]) -> dict[Code, float | None]:
    """Return each code as a number, or None if it may stand for something else.

    Evidence: it is a point of a scale, its label repeats it, as "90 or older" does, or it lies among plain numbers.
    Limits: it is wrong about a small code, such as 0, whose label says "missing" in words that it does not know.
    """
    numbers = _numbers_of([*labels])
    plain_numbers = [code for code in unlabelled if isinstance(code, float)]
    lowest = min(plain_numbers, default=math.inf)
    highest = max(plain_numbers, default=-math.inf)
    scale_points = {*_SCALE_POINTS, *_unbroken_scale(labels)}

    def is_amount(number: float | None, label: str) -> bool:
        if number is None or _NO_ANSWER.search(label):
            return False
        if number in scale_points:
            return True
        is_repeated = _text(number) in re.findall(r"\d+(?:\.\d+)?", label)
        is_plausible = is_repeated or lowest < number < highest
        return is_plausible and not _USUAL_MISSING_CODE.fullmatch(_text(number))

    pairs = zip(labels, numbers, strict=True)
    return {code: number if is_amount(number, labels[code]) else None for code, number in pairs}


def _numbers_of(cells: Sequence[Code]) -> list[float | None]:
    return [None if math.isnan(number) else number for number in numbers_in(cells, ".").tolist()]


def _unbroken_scale(labels: Labels) -> range:
    """Return the codes from 1 up to the first without a label, as for the twelve months."""
    end = 1
    while end in labels:
        end += 1
    return range(1, end)


def _answers(labels: Labels, numbers: Mapping[Code, float | None]) -> dict[Code, float | None]:
    """Return 1 for each code that means yes, 0 for no, and None for the others. Labels count before codes."""
    by_word = dict.fromkeys(YES, 1.0) | dict.fromkeys(NO, 0.0)
    said = {code: by_word.get(label.lower(), by_word.get(meaning_of(label))) for code, label in labels.items()}
    spelt = {code: by_word.get(_text(code).lower()) for code in labels}
    for answers in (said, spelt):
        if {0, 1} <= {*answers.values()}:
            return answers
    # With 1 = "alive" and 2 = "dead", the 1 is no yes. A single letter contradicts nothing: F may mean female.
    counts_from_one = 2 in numbers.values() and 0 not in numbers.values()
    is_contradicted = any(said[code] not in (None, numbers[code]) for code in labels if len(labels[code]) > 1)
    if counts_from_one or is_contradicted:
        return dict.fromkeys(labels)
    return {code: number if number in (0, 1) else None for code, number in numbers.items()}
