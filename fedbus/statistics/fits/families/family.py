"""Define what a family of regression has to provide."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.calibration import calibration_groups, mean_of
from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.schemas.fits import CalibrationGroup
from fedbus.agents.core.schemas.real_users import ScoreSums
from fedbus.artifacts.fit_manifest import FitManifest
from fedbus.data.tables.schema import TableSchema
from fedbus.statistics.fits.basis import Basis
from fedbus.statistics.fits.description import Description
from fedbus.statistics.fits.formula import Formula, Rows
from fedbus.statistics.fits.likelihoods.derivatives import Derivatives
from fedbus.statistics.fits.likelihoods.row_support import Support
from fedbus.statistics.fits.likelihoods.row_terms import RowTerms
from fedbus.statistics.fits.model import TableModel
from fedbus.statistics.fits.network_outputs import outputs_and_labels

WALD_TESTS = "Intervals and p-values come from Wald tests."


class Titles(NamedTuple):
    """The name of a linear ``model``, its ``aim`` as words after "The fit", and what its calibration ``predicts``."""

    model: str
    aim: str
    predicts: str


class ExportedOutput(NamedTuple):
    """The output of the ONNX graph, with its ``meaning`` for the README and the code for ``printing`` one row's.

    ``$coefficients`` stands for the file of estimates, and ``$spec_key`` for the key of the graph's description.
    """

    name: str
    meaning: str
    printing: str


class FamilyRefusal(NamedTuple):
    """Why a family lacks a kind of fit, and what to do instead."""

    message: str
    hint: str


_WITHOUT_NOISE = FamilyRefusal("this kind of regression has no fit with differential privacy", "omit `row_epsilon`")


@dataclass(frozen=True, kw_only=True)
class Family(ABC):
    """A likelihood with its outcome columns, rules, scores, words and export.

    Attributes:
        outcomes: the role of each outcome column, with any test for impossible values, which then do not fit.
        role_of_events: the outcome that must be above 0 in ``--min-count`` rows. Classes always need that many each.
        against_curves: None if the family has an additive model.
        against_noise: None only if ``noisy/`` has bounded sums for the family. It never calls ``derivatives``.
        task_type, criterion: which scores its runs have, and the one that displays show first.
        name: what the method of an additive model calls it.
        scale: what an estimate changes, such as "the log-odds".
        ratio: what reports call the exponential of an estimate; empty if that has no meaning.
        is_least_squares: whether one step is exact, and the residuals decide the standard errors. All other families
            get those of a dispersion of 1, which is wrong for a likelihood with a free scale, such as gamma.
        is_stratified: whether rows are compared within their site, so that they depend on each other.
    """

    outcomes: Mapping[str, Callable[[Floats], NDArray[np.bool]] | None]
    role_of_events: str | None
    against_curves: FamilyRefusal | None
    against_noise: FamilyRefusal | None = _WITHOUT_NOISE
    task_type: str
    criterion: str
    name: str
    scale: str
    ratio: str
    predicts_probability: bool
    output: ExportedOutput
    is_least_squares: bool = False
    is_stratified: bool = False

    @property
    def has_intercept(self) -> bool:
        """Whether the model has an intercept. The baselines of strata take its place."""
        return not self.is_stratified

    @abstractmethod
    def derivatives(self, rows: Rows, basis: Basis, coefficients: Floats, support: Support) -> Derivatives:
        """Return the sums of rows at these coefficients, and add the rows' weights to ``support``.

        Unlike the server's step, this need not give the same bits on every machine, so it may use fast products.
        """

    @abstractmethod
    def scores(self, rows: Rows, basis: Basis, coefficients: Floats) -> Iterator[Floats]:
        """Yield for each coefficient the share [n] of each row in its gradient."""

    def first_intercepts(self, description: Description) -> list[float]:
        """Return each output's intercept before the first step, with the same bits on every machine."""
        return [0.0]

    @abstractmethod
    def predictions(self, model: TableModel, rows: Rows) -> Floats:
        """Return what is scored, such as logits [classes, n], or estimates [n] in the label's unit."""

    def score_sums(self, manifest: FitManifest, model: TableModel, rows: Rows, minimum: int) -> ScoreSums | None:
        """Return the sums of the scores, without counts below ``minimum``, or None if the rows allow no score."""
        outputs, labels = outputs_and_labels(manifest, rows, self.predictions(model, rows))
        return open_task_type(manifest.kind, manifest.model).sums(outputs, labels, minimum, rows.persons)

    def has_small_outcome(self, rows: Rows, minimum: int) -> bool:
        """Return whether so few held-out rows have a class or an event that ``calibration`` leaves out groups."""
        return False

    def calibration(self, model: TableModel, rows: Rows, training: Rows, min_count: int) -> Iterator[CalibrationGroup]:
        """Yield the groups of held-out rows. The site's ``training`` rows give the baseline of a stratum."""
        return calibration_groups(self.predictions(model, rows), mean_of(rows.labels), min_count, persons=rows.persons)

    @abstractmethod
    def titles(self, formula: Formula) -> Titles:
        """Return the words that need no rows."""

    @abstractmethod
    def method(self, description: Description) -> str:
        """Return sentences on how a linear model's estimates and intervals are computed."""

    def outcome_in_words(self, description: Description) -> str:
        """Name the label for a result's title, with the value that the model is about and how often that occurs."""
        return description.formula.label.name

    @abstractmethod
    def label_in_words(self, schema: TableSchema, listed: Callable[[Sequence[str]], str]) -> str:
        """Describe the label for an approval, with every further outcome column. ``listed`` formats classes."""

    def exported(self, coefficients: Floats, formula: Formula) -> Floats:
        """Convert coefficients [width, outputs] to those of the exported ``output``."""
        return coefficients


class RowFamily(Family):
    """A family in which each row has a likelihood of its own."""

    @abstractmethod
    def terms(self, predictors: Floats, rows: Rows) -> RowTerms:
        """Return what the rows add to the likelihood. Like the predictors, its arrays are [outputs, n]."""

    @abstractmethod
    def own_intercepts(self, predictors: Floats, rows: Rows) -> Floats:
        """Return what has to be added to each output's predictors, so that its residuals add up to 0."""

    def scores(self, rows: Rows, basis: Basis, coefficients: Floats) -> Iterator[Floats]:
        """Yield the product of each output's residuals with each column."""
        design = basis.design(rows)
        terms = self.terms(coefficients.reshape(-1, basis.width) @ design, rows)
        return (residuals * column for residuals in terms.residuals for column in design)
