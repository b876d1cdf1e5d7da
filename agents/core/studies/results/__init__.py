"""The results of a study, from which its report, files and data frames follow."""

from __future__ import annotations

from typing import Annotated, Literal

from pydantic import Field

from fedbus.agents.core.studies.plan import StudyPlan
from fedbus.agents.core.studies.results.comparisons import CalibrationResult, SiteEffectsResult, ValidationResult
from fedbus.agents.core.studies.results.descriptions import BaselineResult, CurvesResult, FlowResult
from fedbus.agents.core.studies.results.models import ModelResult
from fedbus.bus.schemas.values import Frozen

AnalysisResult = (
    FlowResult | BaselineResult | ModelResult | SiteEffectsResult | CurvesResult | ValidationResult | CalibrationResult
)


class RefusedResult(Frozen):
    """An analysis without a result. Each reason is a cause with its sites, and what to do."""

    kind: Literal["refused"] = "refused"
    reasons: tuple[str, ...]


class StudyResult(Frozen):
    """A result for each entry of the plan, in its order.

    Attributes:
        minimum: tables of patients hide smaller counts.
        method: sentences on the run itself: its sites, rounds, masks and rules.
        warnings: what readers must see before any number.
    """

    plan: StudyPlan
    results: tuple[Annotated[AnalysisResult | RefusedResult, Field(discriminator="kind")], ...]
    rounds: int
    minimum: int
    method: tuple[str, ...]
    warnings: tuple[str, ...] = ()
