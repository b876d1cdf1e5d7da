"""List the variants of a model, and lay out their sums."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from fedbus.statistics.fits.likelihoods.derivatives import packed_length
from fedbus.statistics.studies.expressions import SiteIndex, nodes_of
from fedbus.statistics.studies.models.design import INTERCEPT, DesignColumn, design_columns, factors_of
from fedbus.statistics.studies.models.families import FAMILIES
from fedbus.statistics.studies.models.state import Pooled, VariantState
from fedbus.statistics.studies.plan import PlanTerm, Regression

_MOST_RETREATS = 2
TIME_POWERS = (1, 2)
"""The test of proportional hazards needs the derivatives weighted by the time, and by its square."""


class Variant(NamedTuple):
    """A model with the ``span`` of the design's ``columns``, after an intercept if the sites share one.

    Its sums are the number of sites that withhold them, and then packed ``Derivatives``. Near the optimum, the details
    follow: the products of the clusters' scores, the derivatives for ``TIME_POWERS``, and Pearson's χ².
    """

    columns: list[DesignColumn]
    span: slice
    has_intercept: bool
    is_clustered: bool
    is_main: bool = False
    has_site_intercepts: bool = False
    tests_hazards: bool = False
    tests_dispersion: bool = False

    @property
    def width(self) -> int:
        """The number of its coefficients."""
        return int(self.has_intercept) + len(self.columns)

    @property
    def names(self) -> list[str]:
        """The names of its coefficients."""
        names = [column.name for column in self.columns]
        return [INTERCEPT, *names] if self.has_intercept else names

    @property
    def detail_lengths(self) -> tuple[int, int, int]:
        """The length of each detail."""
        return (
            self.width**2 if self.is_clustered else 0,
            len(TIME_POWERS) * packed_length(self.width) if self.tests_hazards else 0,
            1 if self.tests_dispersion else 0,
        )

    def length(self, state: VariantState) -> int:
        """Return the number of its sums."""
        if state.stage == "ended":
            return 0
        details = sum(self.detail_lengths) if state.stage == "near" else 0
        return 1 + packed_length(self.width) + details

    def indices_of(self, *terms: int) -> list[int]:
        """Return the indices of some terms' coefficients."""
        return [index for index, column in enumerate(self.columns, int(self.has_intercept)) if column.term in terms]


def can_retreat(state: VariantState) -> bool:
    """Return whether a variant tries a shorter step if a site withholds its sums."""
    return state.origin is not None and state.retreats < _MOST_RETREATS


class Layout:
    """The variants for some pooled rows. Raises ValueError if these belong to another regression.

    Attributes:
        crude: the index of the variant that has only one term, by the index of that term.
        without_sites: the index of the variant against which the sites' intercepts are tested.
    """

    def __init__(self, regression: Regression, pooled: Pooled, *, is_bare: bool) -> None:
        self.regression = regression
        self.family = family = FAMILIES[regression.family]
        self.pooled = pooled
        self.used = dict(zip(factors_of(*regression.terms), pooled.levels, strict=True))
        for factor, levels in self.used.items():
            if list(levels) != sorted(set(levels).intersection(range(len(factor.levels)))) or len(levels) < 2:
                raise ValueError("the state has other levels than the plan")
        self.columns = design_columns(regression.terms, self.used)
        if len(self.columns) != len(pooled.columns):
            raise ValueError("the state has other columns than the plan")
        is_clustered = regression.cluster is not None or pooled.patients < pooled.rows
        plain = Variant(self.columns, slice(None), family.has_intercept, is_clustered)
        self.main = plain._replace(
            is_main=True,
            has_intercept=family.has_intercept and not regression.has_site_intercepts,
            has_site_intercepts=family.has_intercept and regression.has_site_intercepts,
            tests_hazards=bool(regression.event and regression.terms) and not is_bare,
            tests_dispersion=family.has_counts and not plain.is_clustered,
        )
        self.variants = [self.main]
        self.crude: dict[int, int] = {}
        self.without_sites: int | None = None
        if not is_bare:
            self._add_companions(plain)

    def _add_companions(self, plain: Variant) -> None:
        for term in crude_terms(self.regression):
            indices = [index for index, column in enumerate(self.columns) if column.term == term]
            span = slice(indices[0], indices[-1] + 1)
            self.crude[term] = len(self.variants)
            self.variants.append(plain._replace(columns=self.columns[span], span=span))
        if tests_sites(self.regression) and self.pooled.sites > 1 and not plain.is_clustered:
            self.without_sites = len(self.variants)
            self.variants.append(plain)

    def parameters(self, variant: Variant) -> int:
        """Count a variant's coefficients, with those that stay at the sites."""
        return variant.width + (self.pooled.sites if variant.has_site_intercepts else 0)

    def residual_freedom(self, variant: Variant) -> int:
        """Return the rows less the parameters."""
        return self.pooled.rows - self.parameters(variant)


def relatives_of(term: PlanTerm, regression: Regression) -> list[int]:
    """Return the indices of the interactions that contain a term."""
    variables = set(term.variables)
    interactions = ((index, other) for index, other in enumerate(regression.terms) if len(other.variables) > 1)
    return [index for index, other in interactions if variables < set(other.variables)]


def crude_terms(regression: Regression) -> Iterator[int]:
    """Yield the indices of the terms that are also fitted alone."""
    if len(regression.terms) > 1 or regression.has_site_intercepts or regression.strata:
        for index, term in enumerate(regression.terms):
            if len(term.variables) == 1 and not relatives_of(term, regression):
                yield index


def tests_sites(regression: Regression) -> bool:
    """Return whether the sites' intercepts get a test. It needs independent rows, and no other term with the site."""
    variables = (variable for term in regression.terms for variable in term.variables)
    uses_site = any(isinstance(node, SiteIndex) for variable in variables for node in nodes_of(variable.expression))
    return regression.has_site_intercepts and regression.cluster is None and not uses_site
