"""Model a standardised continuous outcome by least squares. The deviance is the sum of the squared residuals."""

from __future__ import annotations

from collections.abc import Callable, Sequence

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.artifacts.graph_names import ESTIMATE
from fedbus.artifacts.task_type_names import REGRESSION
from fedbus.data.tables.schema import TableSchema
from fedbus.data.wording import quoted
from fedbus.statistics.fits.basis import Basis
from fedbus.statistics.fits.description import Description
from fedbus.statistics.fits.families.family import ExportedOutput, RowFamily, Titles
from fedbus.statistics.fits.formula import LABEL, Formula, Rows
from fedbus.statistics.fits.likelihoods.derivatives import Derivatives
from fedbus.statistics.fits.likelihoods.row_support import Support
from fedbus.statistics.fits.likelihoods.row_terms import RowTerms, least_squares_terms
from fedbus.statistics.fits.model import TableModel


class _LeastSquares(RowFamily):
    def derivatives(self, rows: Rows, basis: Basis, coefficients: Floats, support: Support) -> Derivatives:
        total = Derivatives.zeros(len(coefficients))
        for block, design in basis.blocks(rows):
            terms = least_squares_terms(coefficients @ design, rows.formula.label.standardised(block.labels))
            # Each row has the weight 1, whatever the coefficients are. Predictors of 0 report that no row is extreme.
            support.add(terms.weights[None], np.zeros((1, len(block))), block.persons)
            total += Derivatives(terms.deviance, design @ terms.residuals, design @ design.T)
        return total

    def terms(self, predictors: Floats, rows: Rows) -> RowTerms:
        deviance, *arrays = least_squares_terms(predictors[0], rows.formula.label.standardised(rows.labels))
        return RowTerms(deviance, *(array[None] for array in arrays))

    def own_intercepts(self, predictors: Floats, rows: Rows) -> Floats:
        return np.asarray(self.terms(predictors, rows).residuals.mean(axis=1))

    def predictions(self, model: TableModel, rows: Rows) -> Floats:
        label = rows.formula.label
        return label.centre + label.spread * model.predictors(rows).ravel()

    def titles(self, formula: Formula) -> Titles:
        return Titles(
            "Linear regression", f"models the continuous outcome {quoted(formula.label.name)}", formula.label.name
        )

    def method(self, description: Description) -> str:
        return "Ordinary least squares on all complete rows. Intervals and p-values use Student's t distribution."

    def label_in_words(self, schema: TableSchema, listed: Callable[[Sequence[str]], str]) -> str:
        return "a continuous outcome"

    def exported(self, coefficients: Floats, formula: Formula) -> Floats:
        in_own_unit = coefficients * formula.label.spread
        in_own_unit[0] += formula.label.centre  # Row 0 is the intercept.
        return in_own_unit


LEAST_SQUARES = _LeastSquares(
    outcomes={LABEL: None},
    role_of_events=None,
    against_curves=None,
    against_noise=None,  # noisy/ has its own version of this family.
    task_type=REGRESSION,
    criterion="accuracy",  # For a continuous outcome, this is R².
    name="least squares",
    scale="the label",
    ratio="",
    predicts_probability=False,
    output=ExportedOutput(ESTIMATE, "the label in its own unit, float32 [n]", 'print(f"row {number}: {output:.6g}")'),
    is_least_squares=True,
)
