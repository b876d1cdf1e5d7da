"""Compare the sites' summaries of the columns that a study uses, and find where they allow no comparison."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from fedbus.agents.core.schemas.fits import LARGEST_CODE
from fedbus.data.checks.far_codes import may_be_code
from fedbus.data.sites.codings import other_codings, report_reversed
from fedbus.data.sites.column_types import with_common_type
from fedbus.data.sites.merged_columns import report_spellings
from fedbus.data.sites.merging import columns_by_name
from fedbus.data.sites.noisy_merging import with_estimates
from fedbus.data.sites.open_points import shown_codes
from fedbus.data.sites.region_columns import has_region_name, names_regions
from fedbus.data.sites.remarks import Remarks, sites_that
from fedbus.data.sites.summary import Summary
from fedbus.data.sites.sums import BySite, SiteColumn, by_value, numbers_among, sites_by_value
from fedbus.data.sites.units import in_other_units, report_constants, without_other_units
from fedbus.data.tables.questions import plan_key
from fedbus.data.tables.single_cells import class_key
from fedbus.data.tables.spellings import folded, word_key
from fedbus.data.wording import Note, listed, one_line, quoted
from fedbus.statistics.plans.conversions import conversion_advice
from fedbus.statistics.plans.values import code_text
from fedbus.statistics.studies.doubts import ColumnDoubt, DoubtKind, doubts_in_words
from fedbus.statistics.studies.plan import DeclaredColumn
from fedbus.statistics.studies.plan_checks import PlanError

_SHOWN_SITES = 20
_MOST_HIDDEN = 0.1
"""Share of hidden cells up to which a summary shows that its site lacks a word."""


class SiteComparison:
    """The summaries of a run's sites. ``summaries`` can lack any of them."""

    def __init__(self, summaries: Mapping[str, Summary], sites: Sequence[str]) -> None:
        self._sites = sites
        self._summaries = {site: summaries[site] for site in sites if site in summaries}
        self._by_name = columns_by_name(self._summaries)
        self._by_folded_name = {folded(name): by_site for name, by_site in self._by_name.items()}

    def doubts(
        self, columns: Sequence[DeclaredColumn], names: Mapping[str, Sequence[str]], *, has_outlines: bool
    ) -> list[ColumnDoubt]:
        """Return all doubts about these columns.

        Args:
            names: the printed names of a column's categories, if they are not its codes.
            has_outlines: whether the sites will tell the size of their numbers when they join.
        """
        doubts = []
        silent = tuple(site for site in self._sites if site not in self._summaries)
        if silent and len(self._sites) > 1:
            detail = f"no usable summary has come from {listed(silent, _SHOWN_SITES)}, so the sites are not compared"
            doubts.append(ColumnDoubt("no_summary", detail=detail, sites=silent))
        for column in columns:
            if column.type != "id" and not column.only_tells_gaps:
                compared = _ComparedColumn(column, self.summaries_of(column.name), names.get(column.name))
                doubts += compared.doubts(has_outlines=has_outlines)
                doubts += self._where_not_shown(column, compared.shown)
        return doubts

    def summaries_of(self, name: str) -> BySite:
        """Return each site's summary of a column."""
        by_site = self._by_name.get(name) or self._by_folded_name.get(folded(name), {})
        return with_common_type(with_estimates(by_site))

    def _where_not_shown(self, column: DeclaredColumn, shown: BySite) -> Iterator[ColumnDoubt]:
        # Dates have neither codes nor units.
        if column.type == "date" or len(self._sites) == 1 or "differences" in column.accept:
            return
        if sites := tuple(site for site in self._summaries if site not in shown):
            yield ColumnDoubt("not_shown", column.name, sites=sites)


class _ComparedColumn:
    """One column at all sites. ``shown`` has the summaries that show its values."""

    def __init__(self, column: DeclaredColumn, by_site: BySite, names: Sequence[str] | None) -> None:
        self.shown = {site: summary for site, summary in by_site.items() if summary.shows_values}
        self._column = column
        self._name = column.name
        self._names = names or column.categories
        self._by_site = by_site
        self._found: list[ColumnDoubt] = []

    def doubts(self, *, has_outlines: bool) -> list[ColumnDoubt]:
        self._check_withheld()
        is_compared = "differences" not in self._column.accept
        if self._column.type == "category":
            self._check_listed()
            if not is_compared:
                return self._found
            self._compare_spellings()
            if numbers_among(self._column.categories) and not names_regions(self._name, self.shown):
                report_reversed(self._name, self.shown, self._as("reversed"))
            return self._found
        self._check_invalid_values()
        if self._column.type == "date" or not self.shown or not is_compared:
            return self._found
        self._compare_single_values()
        if not names_regions(self._name, self.shown):
            report_reversed(self._name, self.shown, self._as("reversed"))
            if self._column.type == "number":
                self._compare_numbers(has_outlines=has_outlines)
        return self._found

    def _as(self, kind: DoubtKind, *, is_weak: bool = False) -> Note:
        """Return a receiver of the sentences about one kind of doubt."""
        return lambda detail: self._found.append(ColumnDoubt(kind, self._name, detail, is_weak=is_weak))

    def _check_withheld(self) -> None:
        if sites := [site for site, summary in self._by_site.items() if summary.type in ("id", "text")]:
            self._as("withheld")(withheld_in_words(self._name, sites))

    def _check_invalid_values(self) -> None:
        column = self._column
        sites = [site for site, summary in self._by_site.items() if summary.invalid]
        if sites and column.misfits == "stop" and not (column.missing or column.bounds):
            as_limits = "bounds = true for cells such as <0.5, or " if column.type == "number" else ""
            self._as("misfits")(
                f'{self._name} has values at {listed(sites)} that are invalid for the type "{column.type}"; an '
                f'analysis that meets one is refused, unless you declare {as_limits}misfits = "missing"'
            )

    def _check_listed(self) -> None:
        column = self._column
        known = {*map(word_key, [*column.categories, *self._names, *map(code_text, column.missing)])}
        unlisted = [word for word in sites_by_value(self.shown, word_key) if word_key(word) not in known]
        if not unlisted:
            return
        finding = unlisted_in_words(self._name, unlisted)
        if may_be_labels(column.categories, unlisted):
            kind: DoubtKind = "labels" if column.misfits == "missing" else "settled"
            self._as(kind)(f"{finding}; that is right only if their files link these codes and labels")
        elif column.misfits == "missing":
            self._as("unlisted")(f"{finding}, so these cells count as missing")

    def _compare_spellings(self) -> None:
        codes = self._column.categories
        if len({*self._names}) < len(codes):
            # An analyst who merges codes has seen their spellings.
            return
        with_words = {site: summary for site, summary in self.shown.items() if summary.frequent}
        if len(numbers_among(codes)) == len(codes):
            # Words beside declared numbers are the labels of these codes.
            with_words = {site: summary for site, summary in with_words.items() if summary.type == "number"}
        # A site with decimal commas reads 1,0 as 1, so these spellings may well be one category.
        keys = {site: _lenient_keys(summary) for site, summary in with_words.items()}
        sites_with = Counter(key for of_site in keys.values() for key in of_site)
        shared_keys = {key for key, count in sites_with.items() if count > 1}
        apart = {site for site, of_site in keys.items() if shared_keys.isdisjoint(of_site)}
        # The words of a site may be among the rare ones that the others hide.
        naming_all = {site for site, summary in with_words.items() if summary.hidden <= _MOST_HIDDEN * summary.count}
        is_clear = any(naming_all - {site} for site in apart)
        remarks = Remarks(self._as("spellings", is_weak=not is_clear), self._as("spellings", is_weak=True))
        report_spellings(self._name, with_words, remarks)

    def _compare_single_values(self) -> None:
        """Doubt a rare event with other codes. Unlike a column that names the site, it has cells that are hidden."""
        values = {site: numbers_among(summary.frequent or ()) for site, summary in self.shown.items()}
        if has_region_name(self._name) or any(len(numbers) != 1 for numbers in values.values()):
            return
        usual = {site: code_text(number) for site, (number,) in values.items()}
        if len({*usual.values()}) > 1 and all(summary.hidden for summary in self.shown.values()):
            self._as("reversed")(f"{self._name} is mostly {by_value(usual)}; the codes may differ")

    def _compare_numbers(self, *, has_outlines: bool) -> None:
        name = self._name
        if len({summary.unit for summary in self._by_site.values() if summary.unit}) > 1:
            self._as("units")(f"{name} has different units")
        if codings := other_codings(self.shown):
            # Words in a column of numbers are value labels, which the sites compare by their codes.
            has_labels = any(summary.type != "number" for summary in self.shown.values())
            self._as("codes", is_weak=has_labels)(f"{name} has different codes ({codings})")
        if self._has_codes_in_sums():
            if len(self.shown) > 1 and self._may_have_unit() and not has_outlines:
                self._as("units_not_shown")(f"the sums of {name} include its missing codes, so no units are compared")
            return
        self._compare_constants()
        if self._may_have_unit():
            self._compare_units(may_name_sites=has_outlines)
        if shown_codes(self._by_site) and "codes" not in self._column.accept:
            self._as("far_codes")("")

    def _compare_constants(self) -> None:
        """Doubt a site with a single value. That is usual for a category, but not for a measurement."""
        details: list[str] = []
        constants = report_constants(self._name, self.shown, details.append)
        is_measured = any(summary.frequent is None for summary in self.shown.values())
        for detail, constant in zip(details, constants, strict=True):
            number = code_text(round(constant, 6))
            doubt = ColumnDoubt(
                "constant",
                self._name,
                f"{detail}, which may mean 'not recorded'",
                in_plan=f"add under [variables]: {plan_key(self._name)} = {{ missing = [{number}] }}",
                in_schema=f'add "gap_codes": [{number}] to it in the schema',
                is_weak=not (is_measured and (number == "0" or may_be_code(float(number)))),
            )
            self._found.append(doubt)

    def _compare_units(self, *, may_name_sites: bool) -> None:
        details: list[str] = []
        without_other_units(self._name, self.shown, details.append, has_advice=False)
        odd = {site: self.shown[site] for site in in_other_units(self.shown)}
        usual = {site: summary for site, summary in self.shown.items() if site not in odd}
        in_plan = conversion_advice(self._name, odd, usual) if odd and may_name_sites else ""
        self._found += (
            ColumnDoubt("units", self._name, detail, in_plan=in_plan, is_weak=not odd) for detail in details
        )

    def _may_have_unit(self) -> bool:
        """Return whether some site has other numbers than a few small codes."""
        if any(summary.frequent is None for summary in self.shown.values()):
            return True
        numbers = {*numbers_among(sites_by_value(self.shown, word_key))}
        numbers -= {*numbers_among(map(code_text, self._column.missing))}
        return any(abs(number) > LARGEST_CODE or not number.is_integer() for number in numbers)

    def _has_codes_in_sums(self) -> bool:
        """Return whether a number that stands for a missing value may distort a site's mean."""
        codes = numbers_among(map(code_text, self._column.missing))
        for summary in self.shown.values():
            names_all_values = summary.frequent is not None and not summary.hidden
            if codes and not (names_all_values and {*codes}.isdisjoint(numbers_among(summary.frequent or ()))):
                return True
        return False


def _lenient_keys(summary: SiteColumn) -> set[str]:
    return {class_key(word.replace(",", ".")) for word in summary.frequent or ()}


def refusal_for(doubts: Sequence[ColumnDoubt], *, in_plan: bool) -> str:
    """Return the doubts that stop an exact fit with their ways on, or an empty text."""
    gravest = {doubt.column: doubt for doubt in reversed(doubts) if doubt.stops}
    lines = [f"- {one_line(doubt.refusal(in_plan=in_plan))}" for doubt in reversed(gravest.values())]
    return "\n".join(["the sites may not record these columns alike:", *lines]) if lines else ""


def unsettled_in_plan(doubts: Sequence[ColumnDoubt]) -> list[ColumnDoubt]:
    """Return the doubts that a plan's result has to state. Raise PlanError if one stops the plan."""
    if refusal := refusal_for(doubts, in_plan=True):
        raise PlanError(refusal)
    # The sites refuse an analysis that would compute with such a code.
    return [doubt for doubt in doubts if doubt.kind != "far_codes"]


def details_of(doubts: Sequence[ColumnDoubt]) -> list[str]:
    """Return the doubts in words for the analyst."""
    without_detail = [doubt for doubt in doubts if not doubt.detail]
    return [*doubts_in_words(without_detail), *(doubt.detail for doubt in doubts if doubt.detail)]


def may_be_labels(codes: Sequence[str], unlisted: Sequence[str]) -> bool:
    """Return whether one side may have the words of a labelled file, and the other its numbers."""
    return bool(numbers_among(codes)) != bool(numbers_among(unlisted))


def unlisted_in_words(name: str, unlisted: Sequence[str]) -> str:
    """Say which words of the summaries a column's categories lack."""
    return f"the sites have {listed(map(quoted, unlisted))} in {name}, which its categories lack"


def withheld_in_words(name: str, sites: Sequence[str]) -> str:
    """Say that these sites do not describe a column, and how they can."""
    return (
        f"{sites_that(sites, 'takes', 'take')} {name} for an id, personal data or free text; to use it other than as "
        f"a cluster, join there with --allow {quoted(name)}"
    )
