"""The results of a study, from which its report, files and data frames follow. Open ``inference.py`` first."""

from __future__ import annotations

from collections import defaultdict
from typing import Annotated, Literal

from pydantic import Field

from fedbus.bus.schemas.values import Frozen
from fedbus.data.wording import one_line
from fedbus.statistics.fits.interface import StudyOutcome
from fedbus.statistics.studies.plan import StudyPlan
from fedbus.statistics.studies.results.comparisons import CalibrationResult, SiteEffectsResult, ValidationResult
from fedbus.statistics.studies.results.descriptions import BaselineResult, CurvesResult, FlowResult
from fedbus.statistics.studies.results.models import ModelResult

_ON_VERSION = "The results were computed with fedbus"
AnalysisResult = (
    FlowResult | BaselineResult | ModelResult | SiteEffectsResult | CurvesResult | ValidationResult | CalibrationResult
)


class RefusedResult(Frozen):
    """An analysis without a result. Each reason is a cause with its sites, and what to do."""

    kind: Literal["refused"] = "refused"
    reasons: tuple[str, ...]


class StudyResult(StudyOutcome):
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

    def with_version(self, version: str) -> StudyResult:
        """Name the version after the first sentence of the methods. A replay does not compare sentences."""
        method = *self.method[:1], f"{_ON_VERSION} {version}.", *self.method[1:]
        return self.model_copy(update={"method": method})

    @property
    def names_version(self) -> bool:
        """Whether its methods say which fedbus has computed it. Those of c3590a83f do not."""
        return any(sentence.startswith(_ON_VERSION) for sentence in self.method)

    @property
    def refused(self) -> dict[str, RefusedResult]:
        """The analyses without a result, by name."""
        pairs = zip(self.plan.entries, self.results, strict=True)
        return {entry.name: result for entry, result in pairs if isinstance(result, RefusedResult)}

    @property
    def refusals(self) -> list[str]:
        """A line for each refused analysis, with its causes and the ways on. Those with the same words share one."""
        names_by_reason = defaultdict[str, list[str]](list)
        for name, result in self.refused.items():
            names_by_reason[" ".join(result.reasons)].append(name)
        return [one_line(f"{', '.join(names)}: {reason}") for reason, names in names_by_reason.items()]
