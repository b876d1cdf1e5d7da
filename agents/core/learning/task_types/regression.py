"""Estimate a number, such as a price, from vectors.

Its levels are the classes of the dataset, in ascending order, so that events, engines and the gateway's checks are
those of classifiers. The drawback is that each label is rounded to the nearest level.

Results by class are reported by ranges of levels, because there can be many levels.
"""

from __future__ import annotations

from dataclasses import replace

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.ranges import range_indices
from fedbus.agents.core.learning.score_sums import LABEL, SQUARED_LABEL, cells_of, guarded_matrix
from fedbus.agents.core.learning.scores import MAX_LOSS, GoodnessOfFit, ModelScores, scores_of_counts, scores_of_halves
from fedbus.agents.core.learning.task_types.vectors import Vectors
from fedbus.agents.core.schemas.measures import MEAN_ERROR
from fedbus.agents.core.schemas.real_users import ScoreSums
from fedbus.agents.core.schemas.results import Score
from fedbus.artifacts.model_specs import ModelFacts, VectorSpec
from fedbus.artifacts.regression_targets import standardised_estimates, standardised_levels
from fedbus.data.errors import UserDatasetError
from fedbus.data.person_counts import EACH_ROW, Persons

_LARGEST_ERROR = MAX_LOSS**0.5
"""Upper limit for the error of one example in standard deviations, so that a diverged model still has a finite loss."""


class Regression(Vectors):
    """The task type for a regression.

    Examples are float32 [n, values]. Outputs are float32 [n, levels]: the negative squared distance of the model's
    estimate from each level.

    The loss is the squared error in standard deviations of the target. A model that always estimates the mean has a
    loss of about 1.
    """

    def __init__(self, model: ModelFacts) -> None:
        if not isinstance(model, VectorSpec) or model.quantity is None:
            raise UserDatasetError(f"the model {model.architecture} does not predict a number")
        super().__init__(model)
        self._levels = standardised_levels(model.classes, model.quantity)
        self._deviation = model.quantity.deviation
        self._ranges = range_indices(model.classes)

    def output_slice(self, outputs: NDArray[np.float32]) -> NDArray[np.float32]:
        """Return the outputs for the first and the last level.

        The distances from two levels determine the estimate, so the other outputs are not needed.
        """
        return outputs[:, [0, -1]]

    def predictions(self, outputs: NDArray[np.float32]) -> NDArray[np.int64]:
        """Return the level that is nearest to each estimate."""
        limits = (self._levels[:-1].astype(np.float64) + self._levels[1:]) / 2
        return np.searchsorted(limits, standardised_estimates(outputs, self._levels)).astype(np.int64)

    def scores(self, outputs: NDArray[np.float32], labels: NDArray[np.int64]) -> ModelScores:
        """Return R², the mean absolute error, the mean loss, and the counts by true and estimated range."""
        errors = self._errors(outputs, labels)
        true = self._levels[labels].astype(np.float64)
        count = self._ranges[-1] + 1
        # The index of each example in the flattened confusion matrix of the ``count`` ranges.
        cells = self._ranges[labels] * count + self._ranges[self.predictions(outputs)]
        return replace(
            scores_of_counts(
                np.bincount(cells, minlength=count**2).reshape(count, count).tolist(),
                float((errors**2).mean()),
                self._fit(errors, true),
            ),
            halves=scores_of_halves(lambda half: self._score(errors[half], true[half]), len(labels)),
        )

    def sums(
        self, outputs: NDArray[np.float32], labels: NDArray[np.int64], minimum: int, persons: Persons = EACH_ROW
    ) -> ScoreSums:
        """Return the means and counts of one user's examples, from which the server pools the scores of all users.

        The means of the labels and of their squares give the pooled variance, which R² needs.
        """
        errors = self._errors(outputs, labels)
        true = self._levels[labels].astype(np.float64)
        values = {
            "loss": errors**2,
            MEAN_ERROR.key: np.abs(errors) * self._deviation,
            LABEL: true,
            SQUARED_LABEL: true**2,
        }
        means = {name: float(by_example.mean()) for name, by_example in values.items()}
        ranges = self._ranges[labels], self._ranges[self.predictions(outputs)]
        if minimum > 1:
            return ScoreSums(examples=len(labels), means=means, guarded=guarded_matrix(*ranges, minimum, persons))
        return ScoreSums(examples=len(labels), means=means, cells=cells_of(*ranges))

    def _score(self, errors: NDArray[np.float64], true: NDArray[np.float64]) -> Score:
        return self._fit(errors, true).score(float((errors**2).mean()))

    def _fit(self, errors: NDArray[np.float64], true: NDArray[np.float64]) -> GoodnessOfFit:
        """Return R² and the mean absolute error in the label's unit. Both arguments are in standard deviations."""
        loss = float((errors**2).mean())
        variance = float(true.var())
        # R² is undefined if all labels are equal, so it is then 1 for a perfect model and otherwise 0. The test uses
        # the labels' range, because their variance can be a rounding error above 0.
        r2 = 1 - loss / variance if np.ptp(true) > 0 else float(loss == 0)
        return GoodnessOfFit(r2, float(np.abs(errors).mean()) * self._deviation)

    def _errors(self, outputs: NDArray[np.float32], labels: NDArray[np.int64]) -> NDArray[np.float64]:
        """Return each estimate minus its label, in standard deviations. NaN counts as the largest error."""
        errors = standardised_estimates(outputs, self._levels) - self._levels[labels]
        return np.clip(np.where(np.isnan(errors), _LARGEST_ERROR, errors), -_LARGEST_ERROR, _LARGEST_ERROR)


TASK_TYPE = Regression
