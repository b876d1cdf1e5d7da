"""Define the interface of a fit, and encode its sums.

Averaged weights only approximate the model of the pooled rows, and give no standard errors. But the gradient and the
Hessian of the pooled rows are the sums of those of the sites. An update thus grows with the square of the number of
coefficients, so fits are for small models.

A replay compares the bytes of each model. So the result, whose words change between versions, is a separate object. A
change to the arithmetic of ``solve`` needs a new version of the model, or older recordings no longer replay.
"""

from __future__ import annotations

import secrets
from abc import abstractmethod
from collections.abc import Sequence
from typing import NamedTuple, Protocol, Self

import numpy as np

from fedbus.agents.core.learning.integer_sums import LARGEST_TOTAL, UNIT, Floats, Integers
from fedbus.agents.core.schemas.fits import FitResult
from fedbus.agents.core.strategies.strategy import StrategyBrokenError
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.values import Frozen


class FitFailedError(StrategyBrokenError):
    """The rows determine no `linear` or `additive` model. The message names the cause, which is usually a column.

    Remove that column from the schema, or merge its rare categories, and start another run.
    """

    code = "fit_failed"
    IS_CAUSED_BY_DATA = True


class SumsTooLargeError(FedbusError):
    """A sum of a fit exceeds 64 bits, because a number lies thousands of standard deviations from its column's mean.

    Correct that number. If it stands for a missing value, empty the cell.
    """

    code = "sums_too_large"


class StudyOutcome(Frozen):
    """What an aggregator needs of a ``StudyResult`` to store it, without importing the code of studies."""

    @abstractmethod
    def with_version(self, version: str) -> Self:
        """Return it with the version of the fedbus that has computed it."""


class SolvedStudy(NamedTuple):
    """A study's result with its numbers of analyses. Once the result is stored, it becomes a ``StudyEnd``."""

    result: StudyOutcome
    analyses: int
    refused: int


class Solved(NamedTuple):
    """The outcome of one round of a fit.

    Attributes:
        model: the next model.
        sums: how many numbers each contributor has to send for that model, if the fit goes on.
        result: the final estimates, once the fit has ended.
        begins_again: whether the contributors' rows have changed, so that the earlier steps are void.
        study: the results of a plan, in place of ``result``.
        server_state: what a plan keeps for its result, apart from the model.
    """

    model: bytes
    sums: int = 0
    result: FitResult | None = None
    begins_again: bool = False
    study: SolvedStudy | None = None
    server_state: bytes | None = None


class Fit[Examples](Protocol):
    """The two sides of a fit: each contributor calls ``sums``, and the aggregator calls ``solve`` with their total.

    Neither has side effects. The serialised model contains all that the fit keeps between two rounds.
    """

    def sums(self, examples: Examples, model: bytes) -> Floats:
        """Return the sums over a contributor's examples that this model asks for."""

    def solve(self, total: Floats, model: bytes, absent: Sequence[str]) -> Solved:
        """Return the next model, with the same bits on every processor. Raise FitFailedError if the fit fails.

        Args:
            total: the total of the contributors' sums for ``model``.
            absent: the sites of the run that have not answered.
        """


def as_integers(sums: Floats, contributors: int) -> Integers:
    """Return one contributor's sums in fixed point. Raise SumsTooLargeError if the total of all could overflow."""
    if not (np.abs(sums) <= LARGEST_TOTAL / contributors).all():
        raise SumsTooLargeError("a sum over the rows is too large", hint="look for a huge number, such as 99999999")
    return np.rint(sums * UNIT).astype(np.int64)


def random_sums(length: int, contributors: int) -> Floats:
    """Return random numbers in place of refused sums, which make their total useless.

    With zeros, secure aggregation would reveal a total of fewer sites than the others were promised.
    """
    # The fractions are uniform from -1 to 1. They are scaled to the most that one site may add without an overflow.
    fractions = np.frombuffer(secrets.token_bytes(8 * length), np.int64) / 2.0**63
    return np.asarray(fractions * (LARGEST_TOTAL / contributors))
