"""Look up the analysis that carries out an entry of a plan."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from fedbus.statistics.studies.analysis import Analysis
from fedbus.statistics.studies.comparisons.calibration import CalibrationAnalysis
from fedbus.statistics.studies.comparisons.site_effects import SiteEffectsAnalysis
from fedbus.statistics.studies.comparisons.validation import ValidationAnalysis
from fedbus.statistics.studies.descriptions.baseline import BaselineAnalysis
from fedbus.statistics.studies.descriptions.curves import CurvesAnalysis
from fedbus.statistics.studies.descriptions.flow import FlowAnalysis
from fedbus.statistics.studies.models.analysis import ModelAnalysis
from fedbus.statistics.studies.plan import Entry, StudyPlan

AnyAnalysis = Analysis[Any, Any]
_BY_KIND: dict[str, Callable[[Any, StudyPlan], AnyAnalysis]] = {
    "flow": FlowAnalysis,
    "baseline": BaselineAnalysis,
    "model": ModelAnalysis,
    "site_effects": SiteEffectsAnalysis,
    "curves": CurvesAnalysis,
    "validation": ValidationAnalysis,
    "calibration": CalibrationAnalysis,
}


def analysis_of(entry: Entry, plan: StudyPlan) -> AnyAnalysis:
    """Return the analysis of an entry."""
    return _BY_KIND[entry.kind](entry, plan)
