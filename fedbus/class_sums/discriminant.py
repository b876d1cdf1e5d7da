"""Solve a linear discriminant analysis with shrinkage, and scale its scores to calibrated logits.

The score of a class is the projection of an example onto the direction of that class, after both are centred and
whitened by the scatter within the classes. The code avoids BLAS, so that the results have the same bits on every
processor, and a replay gives the recorded model. ``python -m benchmarks.heads`` measures their accuracy and
calibration.
"""

from __future__ import annotations

import math
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.learning.algebra import applied, dot, inverse_factor, product, row_sums
from fedbus.agents.core.learning.class_sums import ClassSums, lengths_of
from fedbus.agents.core.learning.integer_sums import Floats

SHRINKAGE = 0.3
"""Added to the diagonal of the scatter. It suits features of length 1, and does not grow with the examples."""
_LOGITS_PER_DEVIATION = 1.5
"""The logit of a score of one standard deviation. Normal scores would allow more, but real ones have heavy tails."""
_EXAMPLES_FOR_HALF = 1.5
"""With this many examples in a class, the logits are halved, because its mean is still uncertain."""
_EXAMPLES_OF_A_NAME = 3
"""A class's name lowers that uncertainty as much as this many examples."""
_USUAL_VARIANCE, _USUAL_VARIANCE_WEIGHT = 0.01, 5
"""The variance of scores before any can be measured, and the number of examples that this assumption is worth."""
_FEWEST_FOR_MARGIN = 20
"""Fewest degrees of freedom for a usable estimate of the margin between the classes."""
_SMALLEST_SCALE = 0.05
"""Share of the usual scale that remains if the classes do not differ at all. It keeps the order of the scores."""
_PRIOR_COUNT = 5
"""It is added to the examples of each class, so that a class without any can be predicted."""
_LOG_DECIMALS = 3
"""Rounding to this many decimals hides the differences between processors in ``log``."""
_TINY = 1e-9
"""Less than this is rounding. A class without name and examples has no direction."""


class Calibration(NamedTuple):
    """The constants that depend on the kind of labels.

    Attributes:
        prior_weight: a logit gets this multiple of the logarithm of its class's frequency. The whole logarithm would
            favour frequent classes twice, because their directions are also more exact.
        shrinks_priors: whether that share shrinks with the scores, if the classes hardly differ.
        least_unfitted: a lower limit of ``unfitted`` in ``_scales``.
    """

    prior_weight: float
    shrinks_priors: bool
    least_unfitted: float


FOR_LABELS = Calibration(prior_weight=0.5, shrinks_priors=False, least_unfitted=_TINY)
FOR_PROBABILITIES = Calibration(prior_weight=0.25, shrinks_priors=True, least_unfitted=0.25)
"""A poor labeller favours some classes in all photos, so its frequencies must not outweigh the scores. Small weights
also understate the degrees of freedom."""


class _Directions(NamedTuple):
    """The result of the analysis before its calibration.

    Attributes:
        weights: the whitened direction of each class, [classes, features].
        distances: the whitened distance of each class from the centre.
        absorbed: the degrees of freedom of the scatter that the whitening has fitted.
    """

    weights: Floats
    distances: Floats
    absorbed: float


def solve_head(total: ClassSums, vectors: int, names: Floats | None, calibration: Calibration = FOR_LABELS) -> Floats:
    """Return the weights [classes, features] that give logits for features of length 1. They include the biases.

    Args:
        total: the sums of all examples: ``counts`` [classes], ``by_class`` [classes, features], and ``gram``
            [features, features].
        vectors: the number of examples or means of examples in that matrix.
        names: the features of the class names with length 1, if the encoder reads texts. Each counts as one example.

    Raises:
        SingularError: the Gram matrix does not belong to the sums.
    """
    assert total.gram is not None
    counts = total.counts
    means = total.by_class / np.maximum(counts, 1)[:, None]
    centre = _centre(counts, means, names)
    offsets = total.by_class - counts[:, None] * centre
    if names is not None:
        # Names differ from sentences in a common direction, so they are taken relative to their own centre.
        offsets += names - _mean_row(names)
    # Removing the class means from the Gram matrix leaves the scatter within the classes.
    scatter = total.gram - product(means.T, total.by_class)
    directions = _whitened(offsets, scatter)

    # Each class mean takes one degree of freedom from the scatter.
    freedom = max(vectors - int(np.count_nonzero(counts)), 0)
    has_names = names is not None
    usual, scale = _scales(directions, scatter, counts, means - centre, freedom, calibration, has_names=has_names)
    weights = scale * directions.weights
    prior_weight = calibration.prior_weight * (scale / usual if calibration.shrinks_priors else 1)
    biases = prior_weight * _log_frequencies(counts) - applied(weights, centre)
    # The biases become a part of the weights. Every example's product with ``constant`` is about 1, so adding a bias
    # times ``constant`` to a class's weights adds about that bias to its logit. The predicted class then does not
    # depend on an example's length, and models without bias parameters work too.
    constant = centre / max(dot(centre, centre), _TINY)
    return weights + biases[:, None] * constant


def _centre(counts: Floats, means: Floats, names: Floats | None) -> Floats:
    """Return the middle of the classes. The mean of all examples would lie within a frequent class, and split it."""
    # A class weighs 0 without examples, 0.5 with one, and nearly 1 with many.
    reliabilities = counts / (counts + 1)
    if names is not None:
        # The mean of the names weighs as one example at first, and less as the classes get examples.
        of_names = 0.5 / (1 + counts.mean())
        means = np.vstack([means, _mean_row(names)])
        reliabilities = np.append(reliabilities, of_names)
    return applied(means.T, reliabilities) / max(math.fsum(reliabilities), _TINY)


def _whitened(offsets: Floats, scatter: Floats) -> _Directions:
    """Return each class's direction, of length 1 after whitening. ``offsets`` are its summed, centred features."""
    size = len(scatter)
    # ``factor.T @ factor`` is the inverse of the shrunk scatter, so multiplying by ``factor`` whitens a vector.
    factor = inverse_factor(scatter + SHRINKAGE * np.eye(size))
    white = product(offsets, factor.T)
    distances = lengths_of(white)
    # A class without a direction is divided by infinity, and so gets weights of 0.
    distances[distances < _TINY] = np.inf
    trace_of_inverse = math.fsum(row_sums(factor * factor))
    # This is the trace of S (S + λ I)⁻¹ for the scatter S and the shrinkage λ, as in ridge regression.
    absorbed = size - SHRINKAGE * trace_of_inverse
    return _Directions(product(white / distances[:, None], factor), distances, absorbed)


def _scales(
    directions: _Directions,
    scatter: Floats,
    counts: Floats,
    means: Floats,
    freedom: int,
    calibration: Calibration,
    *,
    has_names: bool,
) -> tuple[float, float]:
    """Return the usual factor that turns scores into logits, and the one to use, which is less for similar classes.

    ``means`` are those of the classes, relative to the centre.

    The examples in the sums fit the head better than new ones will. Their mean leverage corrects that, as in
    generalised cross-validation (Golub, Heath and Wahba 1979, Technometrics 21).
    The mean leverage is the absorbed share of ``freedom``, the scatter's degrees of freedom. ``unfitted`` is the rest.
    """
    classes = len(counts)
    unfitted = max(1 - directions.absorbed / max(freedom, 1), calibration.least_unfitted)
    # Estimate the variance of a new example's scores within its class. Only differences between the scores matter.
    contrasts = directions.weights - _mean_row(directions.weights)
    fitted_squares = max(dot(product(contrasts, scatter), contrasts), 0) / (classes - 1)
    # The residual of a new example is larger than that of a fitted one, by the factor 1 / unfitted.
    squares = fitted_squares / (unfitted * unfitted)
    variance = (squares + _USUAL_VARIANCE_WEIGHT * _USUAL_VARIANCE) / (freedom + _USUAL_VARIANCE_WEIGHT)

    evidence = float(counts.mean()) + (_EXAMPLES_OF_A_NAME if has_names else 0)
    certainty = evidence / (evidence + _EXAMPLES_FOR_HALF)
    usual = certainty * _LOGITS_PER_DEVIATION / math.sqrt(variance)
    if freedom < _FEWEST_FOR_MARGIN:
        return usual, usual

    # The margin is how far an example's score for its own class exceeds its other scores on average. For normal scores,
    # the calibrated scale is margin / variance. If the classes hardly differ, that is below the usual one, and applies.
    # The optimism is the part of the margin that arises because each example has helped to fit its own class.
    fitted_margins = row_sums(contrasts * means) * classes / (classes - 1)
    optimism = (1 / unfitted - 1) / directions.distances
    margin = dot(fitted_margins - optimism, counts) / float(counts.sum())
    return usual, min(usual, max(margin / variance, _SMALLEST_SCALE * usual))


def _log_frequencies(counts: Floats) -> Floats:
    """Return the logarithm of each class's frequency: more than 0 for a class with more examples than average."""
    smoothed = counts + _PRIOR_COUNT
    logarithms: Floats = np.log(smoothed / smoothed.mean())
    return logarithms.round(_LOG_DECIMALS)


def _mean_row(rows: Floats) -> Floats:
    return row_sums(rows.T) / len(rows)
