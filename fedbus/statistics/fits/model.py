"""Define the JSON model that a fit keeps from one round to the next. It goes through three states.

1. At first, it has only the ``formula``. Sites send the description of their rows.
2. It then gets a ``basis`` and ``coefficients``. Sites send the gradient and the Hessian there. Each step moves the
   coefficients, and keeps the previous ones in ``origin``.
3. With ``has_converged``, it is the result.
"""

from __future__ import annotations

import json
from functools import lru_cache
from typing import Literal, Self

import numpy as np
from pydantic import ConfigDict, Field, model_validator

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.schemas.fits import MAX_ATTEMPTS, MAX_COEFFICIENTS, FitName
from fedbus.bus.schemas.values import Frozen
from fedbus.statistics.fits.basis import Basis, Curve, Levels, Slope
from fedbus.statistics.fits.formula import Formula, Rows
from fedbus.statistics.fits.noisy_state import NoisyState

_WORD_BYTES = 4
"""Blanks fill a model up to a multiple of this. Recorded digests include them."""


class StepOrigin(Frozen):
    """The coefficients from which the last step began, with their deviance.

    ``derivatives`` are the pooled ones there, if sites need them to take their held-out rows out of the model.
    """

    coefficients: tuple[float, ...]
    deviance: float
    derivatives: tuple[float, ...] = ()


class CountedPersons(Frozen):
    """What an additive model with a shared minimum keeps of the total's persons. Later totals count only rows.

    Attributes:
        total: the number of all persons.
        rare_levels: for each input, the indices of the levels that too few of them have.
    """

    total: int
    rare_levels: tuple[tuple[int, ...], ...]


class Grouping(Frozen):
    """How the rows of a simulated linear fit depend on each other. Real sites say so in their answers.

    Attributes:
        users: the column of the table's users, if it has several.
        has_intercepts: whether these are sites, each with an intercept of its own.
        is_clustered: whether persons recur.
    """

    users: str
    has_intercepts: bool
    is_clustered: bool


class TableModel(Frozen):
    """A model after a round. The base model has only the formula, and asks for the description of the rows.

    Attributes:
        attempt: how often the fit has begun.
        steps: the rounds since then.
        rows_digest: identifies the rows of this attempt.
        absent: the sites that were not in the round.
        coefficients: those of the basis for each output, one output after the other.
        smoothing: the weight of each penalty.
        refusals: the steps of this attempt that a site has refused.
        has_converged: whether the model is the result.
        is_counted: whether the total of a fit with a shared minimum was counted, and has enough rows in each cell.
        persons: what that count has found, if a site has persons with several rows.
        is_clustered: whether the standard errors allow for persons with several rows.
        follows_site: the column because of which the sites cannot have intercepts of their own.
        grouping: only in a simulation, if its rows have sites or recurring persons.
        noisy: the state of a fit with noise, with its intermediate coefficients. Only its last model has a basis.
    """

    model_config = ConfigDict(validate_by_name=True, serialize_by_alias=True)

    version: Literal[1] = 1
    fit: FitName
    formula: Formula = Field(alias="study")
    attempt: int = Field(default=0, ge=0, le=MAX_ATTEMPTS)
    steps: int = 0
    rows_digest: str = ""
    absent: tuple[str, ...] = ()
    basis: Basis | None = None
    coefficients: tuple[float, ...] = Field(default=(), max_length=MAX_COEFFICIENTS)
    smoothing: dict[str, float] = Field(default_factory=dict)
    origin: StepOrigin | None = None
    refusals: int = 0
    has_converged: bool = False
    is_counted: bool = Field(default=False, exclude_if=lambda is_counted: not is_counted)
    persons: CountedPersons | None = Field(default=None, exclude_if=lambda persons: persons is None)
    is_clustered: bool = Field(default=False, exclude_if=lambda is_clustered: not is_clustered)
    follows_site: str = Field(default="", exclude_if=lambda column: not column)
    grouping: Grouping | None = Field(default=None, exclude_if=lambda grouping: grouping is None)
    noisy: NoisyState | None = Field(default=None, exclude_if=lambda state: state is None)

    @model_validator(mode="after")
    def _fits_its_formula(self) -> Self:
        """Refuse a model whose basis does not match its formula. Each input may have one term, of the expected kind.

        This protects a site from a hostile server. With two nearly equal curves over one input, the difference between
        their sums could come from a single row, and reveal its values.
        """
        if self.noisy is not None:
            self.noisy.check(self.formula)
        if self.basis is None:
            return self
        if not 0 < len(self.coefficients) == self.basis.width * self.formula.outputs:
            raise ValueError("the basis has another number of coefficients")
        if self.fit != "linear" and (self.is_clustered or self.basis.has_site_intercepts):
            raise ValueError("only a linear model has clusters, or an intercept for each site")
        if self.basis.has_site_intercepts and (self.formula.event or not self.basis.has_intercept):
            raise ValueError("the sites' intercepts need a common one")
        numeric_term = Slope if self.fit == "linear" else Curve
        allowed_terms = {
            index: Levels if variable.levels else numeric_term for index, variable in enumerate(self.formula.inputs)
        }
        for term in self.basis.terms:
            # Removing the input's entry makes a second term for that input fail.
            if allowed_terms.pop(term.input, None) is not type(term):
                raise ValueError(f"covariate {term.input} has two terms, or one of the wrong kind")
        return self

    @property
    def site_noun(self) -> str:
        """What a result calls a site. In a simulation, that is the column of the table's users."""
        return self.grouping.users if self.grouping else "site"

    @property
    def vector(self) -> Floats:
        """The coefficients as an array."""
        return np.array(self.coefficients)

    def with_vector(self, coefficients: Floats) -> TableModel:
        """Return the model with other coefficients."""
        return self.model_copy(update={"coefficients": tuple(coefficients.tolist())})

    def halfway_to(self, origin: StepOrigin) -> TableModel:
        """Return the model after half of its last step, for the step halving of Newton's method."""
        return self.with_vector((self.vector + np.array(origin.coefficients)) / 2)

    def predictors(self, rows: Rows) -> Floats:
        """Return the linear predictors [outputs, n]. For a numeric label, they are in standardised units."""
        if self.basis is None:
            return np.zeros((self.formula.outputs, len(rows)))
        return self.basis.predictors(rows, self.vector)

    def to_bytes(self) -> bytes:
        """Return the content of the model's object."""
        # The way in which pydantic writes an exponent depends on its version, and a replay compares bytes.
        content = json.dumps(self.model_dump(), separators=(",", ":"), allow_nan=False).encode()
        return content + b" " * (-len(content) % _WORD_BYTES)


@lru_cache(maxsize=2)
def read_model(content: bytes) -> TableModel:
    """Parse a model's JSON. Raise ValidationError if it is invalid."""
    return TableModel.model_validate_json(content)
