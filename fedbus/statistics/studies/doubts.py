"""Word the doubts about a study's columns for its result.

Every site and every viewer gets the result. So a sentence has no value or figure of any site, and names a site only to
say that it was not compared.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import accumulate
from typing import Literal, NamedTuple

from fedbus.data.tables.questions import WORDINGS
from fedbus.data.wording import one_line, quoted, some_of

DoubtKind = Literal[
    "units",
    "codes",
    "reversed",
    "opposite",
    "constant",
    "spellings",
    "no_summary",
    "earlier_summary",
    "not_shown",
    "units_not_shown",
    "far_codes",
    "mostly_gaps",
    "labels",
    "unlisted",
    "misfits",
    "withheld",
    "settled",
]
"""A "settled" doubt has no sentence, because the sites refuse an analysis unless it is unfounded."""
_UNCHECKED = "Different codes or units could therefore not be ruled out."
_SENTENCES: dict[DoubtKind, str] = {
    "units": "The sites may use other units for {columns}, since the numbers differ widely between them.",
    "codes": "The sites seem to use different codes for {columns}.",
    "reversed": "The codes of {columns} may be reversed or different at one site: its most frequent value is uncommon "
    "at the others.",
    "opposite": "The codes of {columns} may be reversed at a site, where it goes with the other columns in the "
    "opposite direction.",
    "constant": "At some site, all or nearly all rows have the same value in {columns}, unlike at other sites. It "
    "may have other patients, or use that value for 'not recorded'.",
    "spellings": "The sites may use other spellings or codes for the categories of {columns}, so that one category "
    "counts as several.",
    "no_summary": "The sites were not compared before the analysis, because no usable summary came from {sites}. "
    f"{_UNCHECKED}",
    "earlier_summary": "The present data of {sites} were not compared with those of the other sites, because only an "
    f"earlier summary was available. {_UNCHECKED}",
    "not_shown": "Some sites were not compared with the others, because their summaries show no values of a column. "
    f"This concerns {{columns}} at {{sites}}. {_UNCHECKED}",
    "units_not_shown": "The units of {columns} were not compared between the sites, because the sums in their "
    "summaries include the codes for missing values.",
    "far_codes": "A frequent number in {columns} is far from the other values, and may be a code for a missing value. "
    "It counts as a value.",
    "mostly_gaps": "At some site, most rows have a gap in {columns}.",
    "labels": "The sites have values in {columns} that the declared categories lack. They count as missing, unless the "
    "sites' files link these codes and labels.",
    "unlisted": "The sites have values in {columns} that the declared categories lack, and that count as missing.",
    "misfits": "Some cells in {columns} do not fit the column's type. An analysis that meets one is refused.",
    "withheld": "Some site takes {columns} for an id or free text, and analyses it only if its operator allows that.",
}
"""The gravest come first."""
_MAP = 'the site joins again with --map "COLUMN:OLD=NEW" for each value'
_REMEDIES: dict[DoubtKind, str] = {
    "units": "the site converts its numbers",
    "codes": _MAP,
    "reversed": _MAP,
    "opposite": 'the site with the unusual share of events swaps the codes, as with --map "COLUMN:0=1" --map '
    '"COLUMN:1=0"',
    "spellings": _MAP,
    "constant": "declare that number as missing, or leave the column out",
}
"""The doubts that stop an exact fit, unless they are weak."""
_LONGEST_LIST = 400
"""Characters for the columns of a sentence, and for its sites. With both, it still fits into a finding."""


class ColumnDoubt(NamedTuple):
    """A doubt about a column, or about all of them.

    Attributes:
        detail: the finding with the sites' names and figures. It is only for the analyst.
        sites: those that were not compared.
        in_plan, in_schema: the edit that corrects the column if the doubt is founded, if there is one.
        is_weak: whether sites with different patients often cause it.
    """

    kind: DoubtKind
    column: str = ""
    detail: str = ""
    sites: tuple[str, ...] = ()
    in_plan: str = ""
    in_schema: str = ""
    is_weak: bool = False

    @property
    def stops(self) -> bool:
        """Whether an exact fit has no result until the analyst has settled it."""
        return self.kind in _REMEDIES and not self.is_weak

    def refusal(self, *, in_plan: bool) -> str:
        """Return the finding with both ways to settle it."""
        finding = f"{self.detail}." if self.detail else next(doubts_in_words([self]))
        remedy = (self.in_plan if in_plan else self.in_schema) or _REMEDIES[self.kind]
        return f"{finding} If so, {remedy}. {WORDINGS['differences'].answer(self.column, in_plan=in_plan)}"


def doubts_in_words(doubts: Sequence[ColumnDoubt]) -> Iterator[str]:
    """Yield one sentence for each kind among the doubts."""
    for kind, sentence in _SENTENCES.items():
        if of_kind := [doubt for doubt in doubts if doubt.kind == kind]:
            columns = names_in_words(quoted(doubt.column) for doubt in of_kind)
            sites = names_in_words(sorted(site for doubt in of_kind for site in doubt.sites))
            yield one_line(sentence.format(columns=columns, sites=sites))


def is_among(doubt: ColumnDoubt, warnings: Iterable[str]) -> bool:
    """Return whether one of these warnings states the doubt already."""
    beginning, _, _ = _SENTENCES[doubt.kind].partition("{")
    return any(warning.startswith(beginning) and quoted(doubt.column) in warning for warning in warnings)


def names_in_words(names: Iterable[str]) -> str:
    """List each name once, and count those for which a sentence has no room."""
    distinct = [*dict.fromkeys(names)]
    lengths = accumulate(len(f"{name}, ") for name in distinct)
    return some_of(distinct, sum(length <= _LONGEST_LIST for length in lengths))
