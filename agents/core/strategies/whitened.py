"""Whitened averaging: correct the head of a pretrained classifier, and change few of its other predictions.

An update of a linear head moves the outputs for all examples whose features resemble the trained ones. This strategy
shrinks the directions of the feature space that the updates of many examples share, and keeps those of single examples.
The model then learns the users' examples faster than with FedAvg, and forgets less.

Let D_u be the update of the head's weights by user u, a matrix [classes, features]. Let D be the mean of a round's n
updates, weighted by their numbers of examples. G starts at 0 and is the server state:

    G <- G + sum(D_u' D_u)
    S = D (G + damping * mean(diag(G)) I)^-1
    weights <- weights + server_learning_rate * sqrt(n) * |D| * S / |S|

|.| is the Frobenius norm. The factor sqrt(n) suits users who correct different classes, because the mean of n unrelated
updates is so much shorter than one of them. The head's bias gets the plain mean.

If users correct the same classes, their mean stays long, and that step overshoots. ``reach`` shortens it until

    mean(<D_u, step>) <= reach * mean(|D_u|^2)

The step then covers at most this share of the way that each user has gone alone, however many users agree.

A library's matrix products and inverses have other last digits on other CPUs. So this module multiplies only matrices
of integers, and inverts by elementwise operations.
"""

from __future__ import annotations

import math
from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray
from pydantic import Field

from fedbus.agents.core.learning.limits import clip_factor, median_limit
from fedbus.agents.core.learning.threads import one_thread
from fedbus.agents.core.schemas.run_config import Conflict
from fedbus.agents.core.strategies.accumulators import StoredUpdates, StoringStrategy, clips_closely
from fedbus.agents.core.strategies.distances import norm_of, scale_of
from fedbus.agents.core.strategies.strategy import Step
from fedbus.artifacts.manifest import ArtifactManifest

_Matrix = NDArray[np.float64]

MAX_FEATURES = 2_048
"""Largest number of a head's inputs. The time for the inverse grows with its third power."""
_UPDATE_BITS = 10
"""Bits for the values of an update in G. The rows of most classes then round to 0, and are left out of the product."""
_STEP_BITS = 20
"""Bits for the factors of S. A sum of ``MAX_FEATURES`` such products is exact in float64."""
_BAND = 128
"""Rows of G that are computed at a time, so that they stay in the processor's cache."""
_SMALLEST_BUFFER = 16
"""With a buffer that holds several rows, numpy copies both factors of an outer product, and takes twice as long."""


class Whitened(StoringStrategy):
    """Averaging for models that train only a linear head, with the second moments of all updates as server state."""

    NAME = "whitened"
    VECTORS = ("moments",)
    NEEDS_LAYERS = True

    classes: int = Field(default=1_000, ge=2, le=1_000_000, description="outputs of the head")
    server_learning_rate: float = Field(default=0.5, gt=0, le=1_000)
    damping: float = Field(default=0.01, ge=1e-4, le=1e6, description="larger values whiten less")
    clip: float = Field(
        default=1.5, ge=0, le=1e6, description="scale updates down to this multiple of their median norm; 0: never"
    )
    reach: float | None = Field(
        default=None, gt=0, le=1_000, description="the largest share of a user's own update that a step covers"
    )

    def withstands_one(self, updates: int) -> bool:
        """Return whether ``clip`` is close to the median norm."""
        return clips_closely(self.clip, updates)

    def fits(self, shapes: Sequence[tuple[int, ...]]) -> bool:
        """Return whether trained tensors with these shapes are the weights and the bias of a suitable head.

        G has to fit into a vector of the server state, so the head needs at least as many classes as features.
        """
        match shapes:
            case [(rows, features), (biases,)]:
                return rows == biases == self.classes and features <= min(self.classes, MAX_FEATURES)
        return False

    def conflict_with_model(self, manifest: ArtifactManifest) -> Conflict | None:
        """Refuse a model unless it trains only a head of a suitable shape."""
        shapes = [tensor.shape for tensor in manifest.trainable]
        if self.fits(shapes):
            return None
        classes = len(manifest.model.classes)
        if self.model_copy(update={"classes": classes}).fits(shapes):
            return (
                f"the strategy {self.NAME} is set to {self.classes} classes, and {manifest.name} has {classes}",
                f"pass `strategy_settings.classes={classes}`",
            )
        return (
            f"the strategy {self.NAME} needs a model that trains only a linear head, with no more inputs than "
            f"classes and at most {MAX_FEATURES}; {manifest.name} is no such model",
            "use `strategy=anchored`, which also forgets less than fedavg",
        )

    @one_thread()
    def step(self, updates: StoredUpdates, step: Step, /) -> None:
        """Apply the formulas of the module's docstring."""
        features = updates.parameters // self.classes - 1
        count, size = self.classes * features, features * features
        moments = np.zeros((features, features))
        if step.before is not None:
            moments += step.before["moments"][:size].reshape(features, features)
        # The encoding topk leaves the rows of most classes at 0. The bias fills the rows after those of the classes.
        norms = [norm_of(updates.changed_rows(user, features)[1], updates.parameters) for user in updates.users]
        limit = median_limit(norms, self.clip) if self.clip else None
        total = np.zeros((math.ceil(updates.parameters / features), features))
        weighted_squares = []
        for user, norm in zip(updates.users, norms, strict=True):
            changed, values = updates.changed_rows(user, features)
            factor = np.float64(clip_factor(norm, limit) or 1)
            rows = values * factor
            weighted_squares.append(np.square(norm * factor) * updates.weights[user])
            total[changed] += rows * updates.weights[user]
            _add_upper_moments(moments, rows[changed < self.classes])
        moments = np.where(np.tri(features, dtype=np.bool_), moments.T, moments)
        mean = total.ravel()[: updates.parameters] / updates.weight
        step.after["moments"][:size] = moments.ravel()
        if mean[:count].any():
            direction = self._direction(mean[:count].reshape(self.classes, features), moments).ravel()
            mean_square = math.fsum(weighted_squares) / updates.weight
            mean[:count] = self._length(mean[:count], direction, len(norms), mean_square) * direction
        step.model[:] = step.parent + mean

    def _length(self, mean: _Matrix, direction: _Matrix, users: int, mean_square: float) -> float:
        """Return the length of the step. ``mean_square`` is mean(|D_u|^2)."""
        length = self.server_learning_rate * math.sqrt(users) * _norm(mean)
        if self.reach is None:
            return length
        covered = length * math.fsum((mean * direction).data) / mean_square
        return length * self.reach / max(covered, self.reach)

    def _direction(self, mean: _Matrix, moments: _Matrix) -> _Matrix:
        """Return S / |S|."""
        ridge = self.damping * math.fsum(moments.diagonal()) / len(moments)
        inverse = _inverse(moments + ridge * np.eye(len(moments)))
        product = _as_integers(mean, _STEP_BITS)[0] @ _as_integers(inverse, _STEP_BITS)[0]
        # A sum of zeros can have either sign, depending on its order. Adding 0 makes it positive.
        return product / _norm(product) + 0.0


def _add_upper_moments(moments: _Matrix, rows: _Matrix) -> None:
    """Add D_u' D_u for the rows of an update. G is symmetric, so only its upper triangle is kept up to date."""
    integers, scale = _as_integers(rows, _UPDATE_BITS)
    integers = integers[integers.any(axis=1)]
    # The scale is a power of 2, so the product stays exact.
    scaled = integers.T / scale**2
    for top in range(0, len(moments), _BAND):
        band = slice(top, top + _BAND)
        moments[band, top:] += scaled[band] @ integers[:, top:]


def _as_integers(values: _Matrix, bits: int) -> tuple[_Matrix, float]:
    """Return the values as integers of so many bits, and the factor by which they were multiplied."""
    scale = scale_of(float(np.abs(values).max(initial=0)), bits)
    return np.rint(values * scale), scale


def _norm(values: _Matrix) -> float:
    return math.sqrt(math.fsum(np.square(values).ravel().data))


@np.errstate()  # This restores the size of the buffer.
def _inverse(matrix: _Matrix) -> _Matrix:
    """Invert a positive definite matrix in place, by Gauss-Jordan elimination. Such a matrix needs no pivoting."""
    np.setbufsize(_SMALLEST_BUFFER)
    product = np.empty_like(matrix)
    for at in range(len(matrix)):
        pivot, column = matrix[at, at], matrix[:, at].copy()
        column[at] = 0
        matrix[:, at] = 0
        matrix[at, at] = 1
        matrix[at] /= pivot
        matrix -= np.multiply(column[:, None], matrix[at], out=product)
    return matrix
