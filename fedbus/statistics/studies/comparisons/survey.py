"""Find out what the sites must agree on before each fits a regression alone."""

from __future__ import annotations

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.bus.schemas.values import Frozen
from fedbus.statistics.studies.models.design import DesignColumn, UsedLevels, cell_shape, design_columns, factors_of
from fedbus.statistics.studies.models.families import may_model_risks
from fedbus.statistics.studies.models.rows import RegressionRows, is_flag
from fedbus.statistics.studies.plan import SiteEffectsEntry
from fedbus.statistics.studies.refusals import AnalysisRefusedError


class Findings(Frozen):
    """The levels that no site has, for each factor of the compared term, and whether its effects are risk ratios."""

    unused: tuple[tuple[int, ...], ...]
    models_risks: bool


class Survey:
    """A site sends flags: whether it rules out risk ratios, and whether it has each level of the compared term."""

    def __init__(self, entry: SiteEffectsEntry) -> None:
        self._entry = entry
        self._factors = factors_of(entry.regression.terms[entry.term])
        self._lengths = 1, *cell_shape(self._factors)
        self.length = sum(self._lengths)

    def of(self, rows: RegressionRows) -> Floats:
        """Return the flags of one site."""
        models_risks = may_model_risks(rows.regression) and is_flag(rows.outcome)
        have_rows = [np.isin(range(len(factor.levels)), rows.values(factor)) for factor in self._factors]
        return np.concatenate([[not models_risks], *have_rows], dtype=np.float64)

    def findings(self, total: Floats) -> Findings:
        """Read the total of all flags. Raise AnalysisRefusedError if a factor has nothing to compare."""
        without_risks, *of_factors = np.split(total, np.cumsum(self._lengths)[:-1])
        unused = []
        for factor, sites in zip(self._factors, of_factors, strict=True):
            if np.count_nonzero(sites) < 2:
                raise AnalysisRefusedError("single_level", factor.text)
            unused.append(tuple(np.flatnonzero(sites == 0).tolist()))
        return Findings(unused=tuple(unused), models_risks=not without_risks.any())

    def used(self, findings: Findings | None) -> UsedLevels:
        """Return the levels that any site has."""
        pairs = zip(self._factors, findings.unused, strict=True) if findings else ()
        return {factor: sorted({*range(len(factor.levels))} - {*unused}) for factor, unused in pairs}

    def columns(self, findings: Findings | None) -> list[DesignColumn]:
        """Return the compared columns, which have the references of the pooled model."""
        design = design_columns(self._entry.regression.terms, self.used(findings))
        return [column for column in design if column.term == self._entry.term]
