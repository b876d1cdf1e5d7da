"""Turn each analysis of the file into the plan's entries. The caller adds its label and its criteria."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from fedbus.statistics.plans.earlier_fits import read_coefficients
from fedbus.statistics.plans.factors import as_factor, crossed
from fedbus.statistics.plans.formulas import ModelFormula, input_variable, parse_formula
from fedbus.statistics.plans.mistakes import MistakeError, Mistakes, Place, each, located
from fedbus.statistics.plans.outcomes import read_survival
from fedbus.statistics.plans.plan_file import BaselineSection, CurvesSection, ModelSection, ValidationSection
from fedbus.statistics.plans.predictors import GivenCoefficient, with_predictor
from fedbus.statistics.plans.scope import Scope
from fedbus.statistics.plans.syntax import Node
from fedbus.statistics.plans.terms import Expansion
from fedbus.statistics.plans.values import Value
from fedbus.statistics.studies.comparisons.site_effects import FEWEST_ABLE_MASKED_SITES, FEWEST_ABLE_SITES
from fedbus.statistics.studies.plan import (
    BaselineEntry,
    CalibrationEntry,
    CurvesEntry,
    Entry,
    ModelEntry,
    PlanVariable,
    SiteEffectsEntry,
    ValidationEntry,
)


@dataclass(frozen=True)
class EntryReader:
    """Reads the analysis at one place of the file. Relative paths begin in ``folder``."""

    place: Place
    scope: Scope
    folder: Path

    @property
    def _name(self) -> str:
        return ".".join(self.place.key)

    def baseline(self, section: BaselineSection) -> Iterator[Entry]:
        """Yield the table of the patients."""
        by = None
        with Mistakes() as mistakes:
            if section.by is not None:
                with mistakes.at(self.place / "by"):
                    by = self._groups(self.scope.parse(section.by, self.place / "by"))
            with mistakes.at():
                variables = each(self._described, dict.fromkeys(section.columns))
        yield BaselineEntry(name=self._name, by=by, variables=tuple(variables), rows=section.rows)

    def model(self, section: ModelSection) -> Iterator[Entry]:
        """Yield a model, and then any comparison of its sites."""
        formula = ModelFormula(section, self.place, self.scope)
        yield ModelEntry(name=self._name, regression=formula.regression)
        if section.by_site is None:
            return
        with located(self.place / "by_site"):
            term = formula.compared_term(self.scope.parse(section.by_site, self.place / "by_site"))
            if len(self.scope.sites) < (FEWEST_ABLE_MASKED_SITES if self.scope.is_masked else FEWEST_ABLE_SITES):
                raise MistakeError(
                    f"this needs {FEWEST_ABLE_SITES} sites, or {FEWEST_ABLE_MASKED_SITES} with secure aggregation; "
                    "delete it"
                )
        alone = formula.regression.model_copy(update={"has_site_intercepts": False})
        yield SiteEffectsEntry(name=f"{self._name}.by_site", regression=alone, term=term)

    def curves(self, section: CurvesSection) -> Iterator[Entry]:
        """Yield survival curves."""
        left_side, right_side = parse_formula(section.formula, self.place).operands
        with Mistakes() as mistakes:
            with mistakes.at():
                time, event = read_survival(left_side, self.scope)
            with mistakes.at(right_side.place):
                by = self._groups(right_side)
            if section.until is not None and section.until < section.every:
                mistakes.add("this must be at least as large as every", self.place / "until")
        yield CurvesEntry(
            name=self._name, time=time, event=event, by=by, every=section.every, until=section.until, rows=section.rows
        )

    def validation(self, section: ValidationSection) -> Iterator[Entry]:
        """Yield the scores of given coefficients, and for probabilities their calibration plot."""
        formula = ModelFormula(section, self.place, self.scope)
        if formula.regression.has_site_intercepts or not formula.regression.terms:
            message = "a validation needs terms and one intercept for all sites; write its formula without site"
            raise MistakeError(message, self.place / "formula")
        place = self.place / "coefficients"
        with located(place):
            if isinstance(section.coefficients, str):
                given = read_coefficients(self.folder / section.coefficients, section.model, formula, self.scope)
            elif section.model is None:
                given = [GivenCoefficient(name, estimate) for name, estimate in section.coefficients.items()]
            else:
                raise MistakeError("this only chooses from a file of coefficients; delete it", self.place / "model")
            regression = with_predictor(formula, given, place, self.scope)
        coefficients = tuple((coefficient.name, coefficient.estimate) for coefficient in given)
        yield ValidationEntry(name=self._name, regression=regression, coefficients=coefficients)
        if regression.family == "binomial":
            yield CalibrationEntry(name=f"{self._name}.calibration", regression=regression)

    def _described(self, text: str) -> PlanVariable:
        node = self.scope.parse(text, self.place / "columns")
        value = self.scope.value(node)
        with located(node.place):
            if value.kind == "date":
                raise MistakeError(f'a date has no mean here; write {node.text} >= "2020-01-01", or subtract another')
            return input_variable(as_factor(value, self.scope) if value.is_flag else value, self.scope)

    def _groups(self, node: Node) -> PlanVariable | None:
        """Return the factor for the combinations of some terms, or None for ``1``."""
        expansion = Expansion(node)
        factors = each(self._factor, expansion.nodes_of(frozenset().union(*expansion.terms)))
        return input_variable(crossed(factors), self.scope) if factors else None

    def _factor(self, node: Node) -> Value:
        with located(node.place):
            if node.calls("strata"):
                raise MistakeError("write groups without strata(); the log-rank test is always stratified by site")
            return as_factor(self.scope.value(node), self.scope)
