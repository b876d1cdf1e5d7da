"""Hold the results that compare sites with each other, or predictions with outcomes."""

from __future__ import annotations

from typing import Literal

from fedbus.bus.schemas.values import Frozen
from fedbus.statistics.studies.results.inference import Described, Estimate, Significance


class SiteEffect(Frozen):
    """One site's own estimate, and its share of the weight in the random effect."""

    site: str
    rows: int
    estimate: Estimate
    weight: float


class MetaAnalysis(Frozen):
    """One coefficient across the sites that can estimate it alone. With masks, no site is listed or named."""

    name: str
    label: str
    site_count: int
    sites: tuple[SiteEffect, ...]
    left_out: tuple[str, ...]
    common: Estimate
    random: Estimate
    heterogeneity: Significance
    i_squared: float
    tau_squared: float


class SiteEffectsResult(Described):
    """A meta-analysis for each coefficient of a term, on the scale of the linear predictor."""

    kind: Literal["site_effects"] = "site_effects"
    ratio: str
    effects: tuple[MetaAnalysis, ...]


class ValidationScore(Frozen):
    """A measure of discrimination or calibration, with a key for programs and a label for readers."""

    key: str
    label: str
    estimate: Estimate


class ValidationResult(Described):
    """How well given coefficients predict the sites' rows."""

    kind: Literal["validation"] = "validation"
    rows: int
    incomplete: int
    events: int | None = None
    scores: tuple[ValidationScore, ...]


class RiskGroup(Frozen):
    """The rows whose predicted risk is above one limit, and at most another."""

    above: float
    at_most: float
    rows: int
    predicted: float
    observed: Estimate


class CalibrationResult(Described):
    """Predicted beside observed risks."""

    kind: Literal["calibration"] = "calibration"
    groups: tuple[RiskGroup, ...]
