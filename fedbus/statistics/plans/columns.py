"""Settle how the sites read a column: as the plan declares it, and otherwise as their summaries describe it.

A declaration wins over the summaries. They hide rare values, and show the labels of a file whose codes it can name.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from datetime import date
from typing import Literal

import tomlkit

from fedbus.data.sites.column_types import guessed_type, with_common_type
from fedbus.data.sites.merged_spellings import distinct_spellings
from fedbus.data.sites.noisy_merging import with_estimates
from fedbus.data.sites.open_points import has_unnamed_values
from fedbus.data.sites.summary import SHORT_YEARS
from fedbus.data.sites.sums import BySite, SiteColumn, by_value, difference, numbers_among, sites_by_value
from fedbus.data.tables.questions import WORDINGS
from fedbus.data.tables.spellings import spelling, word_key
from fedbus.data.wording import listed, quoted
from fedbus.statistics.plans.comparison import may_be_labels, unlisted_in_words, withheld_in_words
from fedbus.statistics.plans.mistakes import MistakeError, nearest
from fedbus.statistics.plans.plan_file import Declaration
from fedbus.statistics.plans.values import Category, Value, are_yes_and_no, code_text, days_of, sorted_as_in_r, truth_of
from fedbus.statistics.studies.expressions import ColumnValue
from fedbus.statistics.studies.plan import DeclaredColumn

ColumnType = Literal["number", "yes-no", "date", "category"]
_TYPES: dict[str, ColumnType] = {"number": "number", "yes-no": "yes-no", "date": "date", "words": "category"}
"""The type for each one that a summary with values can have."""
AFTER_APPROVAL = "(a site sends it after its own fedbus site approve @summary)"
_USUAL_PAIRS = [
    pair.split("/")
    for pair in ("no/yes", "No/Yes", "NO/YES", "N/Y", "n/y", "FALSE/TRUE", "False/True", "false/true", "0/1")
]
"""If the summaries show only one word of such a pair, the other level gets the other word."""


def _has_two_letters_for_one_answer(column: SiteColumn) -> bool:
    """N and F both mean no, but a site that has both means something else, such as normal and fatty."""
    letters = {word_key(word) for word in column.frequent or () if word.isalpha() and len(word) == 1}
    return len(letters) > len({*map(truth_of, letters)})


class PlanColumn:
    """A column as sites get it (``declared``) and as formulas use it (``value``). It can raise MistakeError.

    If it ``lacks_categories``, formulas may only ask whether it is missing.
    """

    def __init__(self, name: str, declaration: Declaration, by_site: BySite) -> None:
        self.may_lack_levels = False
        self.lacks_categories = False
        self._name = name
        self._declaration = declaration
        self._by_site = with_common_type(with_estimates(by_site))
        self._shown = {site: column for site, column in self._by_site.items() if column.shows_values}
        self._missing = {word_key(code_text(code)) for code in declaration.missing}
        self._words = [word for word in sites_by_value(self._shown, word_key) if word_key(word) not in self._missing]
        self._check_usable()
        names = self._declared_names()
        kind = self._declared_type(names) or self._shown_type()
        if declaration.bounds and kind != "number":
            raise MistakeError(f'bounds do not fit the type "{kind}"; delete the key')
        categories: tuple[Category, ...] = ()
        if kind == "category":
            categories = self._categories(names)
        low, high = self._range(kind)
        if kind == "date" and high is None:
            self._check_centuries()
        self.names_of_codes = names if any(code != name for code, name in names.items()) else {}
        self.declared = DeclaredColumn(
            name=name,
            type=kind,
            categories=tuple(category.code for category in categories),
            low=low,
            high=high,
            unit=self._unit() if kind == "number" else "",
            missing=tuple(map(code_text, declaration.missing) if kind == "category" else declaration.missing),
            misfits=declaration.misfits,
            bounds=declaration.bounds,
            merges_spellings=self.lacks_categories or (bool(categories) and declaration.spellings == "merge"),
            accept=tuple(dict.fromkeys(declaration.accept)),
        )
        if kind == "number":
            self.value = self._number()
        elif kind == "date":
            self.value = Value("date", ColumnValue(name=name), is_varied=True)
        else:
            self.value = Value("factor", ColumnValue(name=name), categories=categories or self._no_and_yes(names))

    def rely_on_shown_values(self) -> None:
        """Accept the summaries' values as all its levels, unless a site surely has another, and would refuse."""
        if self._has_hidden_values():
            raise MistakeError(
                f"{self._name} has rare values besides {listed(sorted_as_in_r(self._words))}, which the summaries "
                'hide; list all its categories in [variables], or list some and add misfits = "missing"'
            )
        self.may_lack_levels = any(column.hidden or column.noise for column in self._by_site.values())

    def _has_hidden_values(self) -> bool:
        may_hide_spellings = self._declaration.spellings == "merge"
        return not may_hide_spellings and has_unnamed_values([*self._words, *self._missing], self._by_site)

    def _check_usable(self) -> None:
        if any(len(column.sums) > 1 for column in self._by_site.values()):
            raise MistakeError(f"{self._name} has several numbers in each cell; let the sites export one in a column")
        withholding = [site for site, column in self._by_site.items() if column.type not in _TYPES]
        if withholding and len(withholding) == len(self._by_site) and not self._declared_type(self._declared_names()):
            message = withheld_in_words(self._name, withholding)
            raise MistakeError(f"{message}. For a rehearsal, declare its type in [variables]")

    def _declared_names(self) -> dict[str, str]:
        """Return the name of each declared category by its code."""
        categories = self._declaration.categories
        codes = [code_text(code) for code in categories]
        taken = {spelling(code_text(code)) for code in self._declaration.missing}
        for code in codes:
            if spelling(code) in taken:
                raise MistakeError(f"{quoted(code)} is listed twice among the categories and missing")
            taken.add(spelling(code))
        return categories if isinstance(categories, dict) else {code: code for code in codes}

    def _declared_type(self, names: Mapping[str, str]) -> ColumnType | None:
        kind = self._declaration.type
        if names:
            # This type accepts each site's own spelling of yes and no.
            is_yes_no = kind == "yes-no" if kind else self._shows_yes_no()
            if is_yes_no and are_yes_and_no(names):
                return "yes-no"
            if kind not in (None, "category"):
                raise MistakeError(f'these categories do not fit type = "{kind}"; delete one of the two keys')
            return "category"
        if self._declaration.bounds and kind is None:
            return "number"
        if self._declaration.range and kind is None:
            return "date" if isinstance(self._declaration.range[0], date) else "number"
        return kind

    def _shows_yes_no(self) -> bool:
        is_guessed = any(column.type == "yes-no" and column.count for column in self._by_site.values())
        shown = self._shown.values()
        has_many_values = any(column.frequent is None for column in shown)
        has_synonyms = any(map(_has_two_letters_for_one_answer, shown))
        return is_guessed and not (has_many_values or has_synonyms) and None not in map(truth_of, self._words)

    def _shown_type(self) -> ColumnType:
        name = self._name
        if self._shown and self._shows_yes_no():
            return "yes-no"
        advice = 'declare it in [variables], with type = "number" or categories such as { 1 = "Male", 2 = "Female" }'
        if differing := difference(self._shown):
            self._unit()
            raise MistakeError(f"{name} has {differing}; let the sites agree with --map, or {advice}")
        usable = {site: column for site, column in self._by_site.items() if column.type in _TYPES}
        described = self._shown or usable
        kind = _TYPES.get(guessed_type(described)) if described else None
        if kind is None:
            raise MistakeError(f"{self._not_shown('type')}; {advice}")
        return kind

    def _unit(self) -> str:
        units = {site: column.unit for site, column in self._by_site.items() if column.unit}
        if len({*units.values()}) > 1:
            raise MistakeError(f"{self._name} has different units ({by_value(units)}); let the sites convert it")
        return max(units.values(), default="")

    def _range(self, kind: ColumnType) -> tuple[float | None, float | None]:
        ends = self._declaration.range
        if not ends:
            return None, None
        if kind != ("date" if isinstance(ends[0], date) else "number"):
            raise MistakeError(f'this range does not fit the type "{kind}"; delete it')
        low, high = (days_of(end) if isinstance(end, date) else end for end in ends)
        if not low < high:
            raise MistakeError("a range must have its lower limit first, and then a higher one")
        return (None if math.isinf(low) else low), (None if math.isinf(high) else high)

    def _check_centuries(self) -> None:
        if sites := [site for site, column in self._by_site.items() if column.unit == SHORT_YEARS]:
            raise MistakeError(WORDINGS["years"].in_full(self._name, listed(sites), in_plan=True))

    def _check_spellings(self, names: Mapping[str, str]) -> None:
        """Ask about spellings that the sites would merge, unless the plan lists each of them."""
        declared = {*map(spelling, [*names, *map(code_text, self._declaration.missing)])}
        distinct = distinct_spellings(self._shown)
        if self._declaration.spellings == "ask" and not declared.issuperset(distinct):
            merged = {*map(word_key, distinct)}
            others = [word for word in names or self._words if word_key(word) not in merged]
            each = tomlkit.item([*sorted_as_in_r(distinct), *others]).as_string()
            raise MistakeError(
                f"{self._name} has {listed(map(quoted, distinct))}, which differ only in case; if they mean the same, "
                f'add spellings = "merge" to it in [variables], and otherwise categories = {each}'
            )

    def _not_shown(self, what: str) -> str:
        clause = f"no summary shows the {what} of {self._name}"
        return clause if self._by_site else f"{clause} {AFTER_APPROVAL}"

    def _categories(self, names: Mapping[str, str]) -> tuple[Category, ...]:
        self._check_spellings(names)
        if names:
            self._check_listed(names)
        elif not self._words:
            raise MistakeError(f"{self._not_shown('categories')}; list them in [variables]")
        elif self._declaration.misfits == "missing":
            raise MistakeError("rare categories would count as missing without notice; list the categories too")
        elif self._has_hidden_values():
            self.lacks_categories = True
        else:
            names = {word: word for word in sorted_as_in_r(self._words)}
            self.rely_on_shown_values()
        return tuple(Category(index, code, name) for index, (code, name) in enumerate(names.items()))

    def _check_listed(self, names: Mapping[str, str]) -> None:
        known = {*map(word_key, [*names, *names.values()])}
        unlisted = [word for word in self._words if word_key(word) not in known]
        if not unlisted or may_be_labels([*names], unlisted) or self._declaration.misfits == "missing":
            # The comparison of the sites warns of such words.
            return
        finding = unlisted_in_words(self._name, unlisted)
        shown_keys = {*map(word_key, self._words)}
        unseen = [code for code in names if word_key(code) not in shown_keys]
        if unseen:
            raise MistakeError(f"{finding}, and no summary has {quoted(unseen[0])}{nearest(unseen[0], unlisted)}")
        raise MistakeError(f"{finding}; list all codes under categories or missing")

    def _no_and_yes(self, names: Mapping[str, str]) -> tuple[Category, ...]:
        if not names and self._declaration.type == "yes-no":
            names = {"no": "no", "yes": "yes"}
        elif not names:
            words = [word for word in self._words if truth_of(word) is not None]
            if not are_yes_and_no(words):
                pairs = (pair for pair in _USUAL_PAIRS if {*pair} & {*self._words})
                words = next(pairs, _USUAL_PAIRS[0])
            names = {word: word for word in sorted(words, key=lambda word: bool(truth_of(word)))}
        return tuple(Category(1 if truth_of(code) else 0, code, name) for code, name in names.items())

    def _number(self) -> Value:
        shown = self._shown.values()
        has_many = any(column.frequent is None for column in shown)
        named = [] if has_many else numbers_among(self._words)
        low = -math.inf if self.declared.low is None else self.declared.low
        high = math.inf if self.declared.high is None else self.declared.high
        numbers = tuple(sorted({number for number in named if low <= number <= high}))
        # Codes for missing values are part of the sums, which then prove nothing.
        has_summed_codes = bool(self._missing and numbers)
        sums_agree = has_summed_codes or all(column.has_only(0, 1) for column in shown)
        has_third_value = has_many or has_unnamed_values(["0", "1", *self._missing], self._shown)
        is_flag = bool(shown) and sums_agree and not has_third_value and self._declaration.type is None
        is_varied = has_many or len(numbers) > 2
        return Value("number", ColumnValue(name=self._name), numbers=numbers, is_flag=is_flag, is_varied=is_varied)
