"""Settle the type of a column that the sites have guessed differently.

Each site guesses from its own cells. One without an "unknown" takes yes, no and unknown for yes and no, and one with
many `<5` takes lab values for words. These sites still record the same thing as the others.
"""

from __future__ import annotations

from collections import Counter

from fedbus.data.sites.sums import YES_OR_NO, BySite, SiteColumn, number_in
from fedbus.data.tables.marks import is_bound


def with_common_type(columns: BySite) -> BySite:
    """Return the summaries under one type, if what each of them shows fits it. Otherwise they stay as they are."""
    shown = {site: column for site, column in columns.items() if column.shows_values}
    with_words = {site: column for site, column in shown.items() if column.type == "words"}
    others = {site: column for site, column in shown.items() if column.type != "words"}
    if not (with_words and others):
        return columns
    words = {word for column in with_words.values() for word in column.frequent or ()}
    other_types = {column.type for column in others.values()}
    if other_types == {"number"} and all(_is_measured(word) for word in words):
        return {**columns, **{site: _as_numbers(column) for site, column in with_words.items()}}
    if _are_further_categories(words, others):
        return {**columns, **{site: _as_words(column) for site, column in others.items()}}
    return columns


def _is_measured(word: str) -> bool:
    return number_in(word) is not None or is_bound(word)


def _are_further_categories(words: set[str], others: BySite) -> bool:
    """Return whether the words extend the other sites' yes/no values or codes, as "unknown" or "4a" do."""
    if any(column.frequent is None for column in others.values()):
        return False
    lowered = {word.lower() for word in words}
    if any(column.type == "yes-no" for column in others.values()):
        return bool(lowered & YES_OR_NO and lowered - YES_OR_NO)
    return any(number_in(word) is not None for word in words) and not lowered <= YES_OR_NO


def _as_numbers(column: SiteColumn) -> SiteColumn:
    """Describe as numbers a column that its site has taken for words. Any of its hidden cells may be invalid."""
    frequent = column.frequent or {}
    numbers = {word: count for word, count in frequent.items() if not is_bound(word)}
    count = sum(numbers.values())
    # Without sums and values, this site does not count for the scale, and is compared with no other.
    return column.model_copy(
        update={"type": "number", "frequent": None, "count": count, "invalid": column.count - count}
    )


def _as_words(column: SiteColumn) -> SiteColumn:
    """Describe as words a column that its site has taken for numbers, or yes and no.

    Its invalid values become hidden words.
    """
    return column.model_copy(update={"type": "words", "sums": (), "count": column.count + column.invalid, "invalid": 0})


def guessed_type(columns: BySite) -> str:
    """Return the type that the sites with the most filled cells have guessed, or "" if all cells are empty."""
    cells = Counter[str]()
    for column in columns.values():
        cells[column.type] += column.count
    if cells["yes-no"]:
        # A site with only "no" guesses words.
        cells["yes-no"] += cells.pop("words", 0)
    kind, count = cells.most_common(1)[0]
    return kind if count else ""
