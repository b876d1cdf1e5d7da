"""Model classes by logistic regression, which is multinomial for more than two."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from decimal import Decimal
from itertools import combinations_with_replacement

import numpy as np

from fedbus.agents.core.learning.calibration import calibration_groups, mean_of
from fedbus.agents.core.learning.integer_sums import Floats, Integers
from fedbus.agents.core.learning.small_cells import are_classes_shown, are_small
from fedbus.agents.core.schemas.fits import CalibrationGroup
from fedbus.artifacts.graph_names import LOGITS
from fedbus.data.tables.schema import ClassLabel, TableSchema
from fedbus.data.wording import number_of, quoted
from fedbus.statistics.fits.basis import Basis
from fedbus.statistics.fits.description import Description
from fedbus.statistics.fits.families.family import WALD_TESTS, ExportedOutput, RowFamily, Titles
from fedbus.statistics.fits.formula import LABEL, Formula, Rows
from fedbus.statistics.fits.likelihoods.derivatives import Derivatives
from fedbus.statistics.fits.likelihoods.row_support import Support
from fedbus.statistics.fits.likelihoods.row_terms import (
    RowTerms,
    class_intercepts,
    log_probabilities,
    logistic_terms,
    logits_of,
    weighted_squares,
)
from fedbus.statistics.fits.model import TableModel


def _class_counts(rows: Rows) -> Integers:
    return rows.persons.counts(rows.labels.astype(np.int64), len(rows.formula.label.levels))


class _Logistic(RowFamily):
    def derivatives(self, rows: Rows, basis: Basis, coefficients: Floats, support: Support) -> Derivatives:
        outputs = rows.formula.outputs
        total = Derivatives.zeros(len(coefficients))
        # This view writes into the Hessian. ``by_classes[a, :, b]`` is its block for the outputs a and b.
        by_classes = total.hessian.reshape(outputs, basis.width, outputs, basis.width)
        for block, design in basis.blocks(rows):
            predictors = coefficients.reshape(outputs, -1) @ design
            deviance, probabilities, residuals, variances = logistic_terms(predictors, block.labels)
            support.add(variances, predictors, block.persons)
            total.deviance += deviance
            total.gradient += (residuals @ design.T).ravel()
            # A row's weight is p(1 - p) in the block of one class, and -p q in that of two classes with p and q.
            for first, second in combinations_with_replacement(range(outputs), 2):
                if first == second:
                    by_classes[first, :, first] += weighted_squares(design, variances[first])
                else:
                    weights = probabilities[first] * probabilities[second]
                    by_classes[first, :, second] -= weighted_squares(design, weights)
                    by_classes[second, :, first] = by_classes[first, :, second]
        return total

    def terms(self, predictors: Floats, rows: Rows) -> RowTerms:
        return logistic_terms(predictors, rows.labels)

    def own_intercepts(self, predictors: Floats, rows: Rows) -> Floats:
        return class_intercepts(predictors, rows.labels)

    def first_intercepts(self, description: Description) -> list[float]:
        """Return the log-odds of each class against the first. Half a row more keeps those of an empty class finite."""
        counts = description.label.counts
        # Unlike that of a float, the logarithm of a decimal has the same digits on every machine.
        return [float(Decimal((count + 0.5) / (counts[0] + 0.5)).ln()) for count in counts[1:]]

    def predictions(self, model: TableModel, rows: Rows) -> Floats:
        return logits_of(model.predictors(rows))

    def has_small_outcome(self, rows: Rows, minimum: int) -> bool:
        return bool(are_small(_class_counts(rows), minimum).any())

    def calibration(self, model: TableModel, rows: Rows, training: Rows, min_count: int) -> Iterator[CalibrationGroup]:
        probabilities = np.exp(log_probabilities(model.predictors(rows)))
        # With two classes, the plot of class 0 would only mirror that of class 1.
        classes = [1] if len(probabilities) == 2 else range(len(probabilities))
        is_shown = are_classes_shown(rows.labels.astype(np.int64), len(probabilities), min_count, rows.persons)
        for index in filter(is_shown.__getitem__, classes):
            has_class = rows.labels == index
            observe = mean_of(has_class)
            yield from calibration_groups(probabilities[index], observe, min_count, index, has_class, rows.persons)

    def titles(self, formula: Formula) -> Titles:
        name = quoted(formula.label.name)
        reference = quoted(formula.label.levels[0])
        predicts = f"probability of {formula.label.name}"
        if formula.outputs == 1:
            modelled = quoted(formula.label.levels[-1])
            return Titles("Logistic regression", f"models {name} = {modelled} against {reference}", predicts)
        return Titles("Multinomial logistic regression", f"compares each class of {name} with {reference}", predicts)

    def method(self, description: Description) -> str:
        reference = f"The reference class is {quoted(description.formula.label.levels[0])}."
        return f"Maximum likelihood on all complete rows, without a penalty. {reference} {WALD_TESTS}"

    def outcome_in_words(self, description: Description) -> str:
        label = description.formula.label
        if len(label.levels) != 2:
            return label.name
        reference, modelled = map(quoted, label.levels)
        rows = number_of(description.totals.rows, "rows")
        return f"{label.name} = {modelled} against {reference} ({description.label.counts[1]:,.0f} of {rows})"

    def label_in_words(self, schema: TableSchema, listed: Callable[[Sequence[str]], str]) -> str:
        assert isinstance(schema.label, ClassLabel)
        return listed(schema.label.classes)

    def exported(self, coefficients: Floats, formula: Formula) -> Floats:
        # The reference class has the logit 0.
        return np.insert(coefficients, 0, 0.0, axis=1)


_PRINTING = """odds = numpy.exp(output - output.max())
classes = json.loads(session.get_modelmeta().custom_metadata_map["$spec_key"])["classes"]
probabilities = (odds / odds.sum()).astype(float).round(4).tolist()
print(f"row {number}:", dict(zip(classes, probabilities)))"""

LOGISTIC = _Logistic(
    outcomes={LABEL: None},
    role_of_events=None,
    against_curves=None,
    against_noise=None,  # noisy/ has its own version of this family.
    task_type="vectors",
    criterion="auc",
    name="logistic regression",
    scale="the log-odds",
    ratio="odds ratio",
    predicts_probability=True,
    output=ExportedOutput(LOGITS, "the logit of each class, float32 [n, classes]", _PRINTING),
)
