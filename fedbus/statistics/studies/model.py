"""Store a study between two rounds.

The model is a JSON object in two lines. The first has the plan and never changes, so a process parses it only once.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property, lru_cache
from typing import Any

from pydantic import Field, NonNegativeInt

from fedbus.bus.schemas.values import Frozen
from fedbus.statistics.studies.limits import MAX_STUDY_ROUNDS
from fedbus.statistics.studies.plan import StudyPlan
from fedbus.statistics.studies.plan_checks import check_plan
from fedbus.statistics.studies.refusals import Refusal
from fedbus.statistics.studies.registry import AnyAnalysis, analysis_of

_BEFORE_PLAN = b'{"plan":'
_BEFORE_PROGRESS = b',\n"progress":'
_CACHED_STUDIES = 4


class Cause(Refusal):
    """A refusal, with the indices of the sites that have made it, if the flags name them."""

    sites: tuple[NonNegativeInt, ...] = ()


class AnalysisProgress(Frozen):
    """The state of an analysis as JSON, or else the causes of its refusal."""

    state: dict[str, Any] = Field(default={})
    causes: tuple[Cause, ...] = ()


class StudyProgress(Frozen):
    """All that the rounds so far have found. ``stamps`` is the total of the sites' stamps in the first round."""

    rounds: int = Field(default=0, ge=0, le=MAX_STUDY_ROUNDS)
    stamps: float = 0.0
    analyses: tuple[AnalysisProgress, ...]


class SetAside(Frozen):
    """The server state of a study: what its analyses have set aside for the result, by their index.

    It is kept outside the model, because sites must not learn its small counts.
    """

    sums: dict[int, tuple[float, ...]] = Field(default={})


@dataclass(frozen=True)
class StudyModel:
    """A plan with its progress. ``plan_json`` keeps the bytes that the sites have approved."""

    plan_json: bytes
    plan: StudyPlan
    analyses: tuple[AnyAnalysis, ...]
    progress: StudyProgress

    @cached_property
    def states(self) -> dict[int, Any]:
        """The state of each analysis that is not refused, by its index."""
        pairs = zip(self.analyses, self.progress.analyses, strict=True)
        return {
            index: analysis.state_type.model_validate(progress.state)
            for index, (analysis, progress) in enumerate(pairs)
            if not progress.causes
        }

    @cached_property
    def open_lengths(self) -> dict[int, int]:
        """The number of sums that each open analysis asks for, by its index."""
        lengths = {index: self.analyses[index].sums_length(state) for index, state in self.states.items()}
        return {index: length for index, length in lengths.items() if length}

    def to_bytes(self) -> bytes:
        """Return the model as it is stored."""
        progress = self.progress.model_dump_json(exclude_defaults=True).encode()
        return _BEFORE_PLAN + self.plan_json + _BEFORE_PROGRESS + progress + b"}"


def first_model(plan: StudyPlan) -> StudyModel:
    """Return the base model. Raise PlanError if sites would refuse the plan."""
    plan_json = plan.model_dump_json().encode()
    progress = StudyProgress(analyses=(AnalysisProgress(),) * len(plan.entries))
    return StudyModel(plan_json, *_read_plan(plan_json), progress)


@lru_cache(_CACHED_STUDIES)
def read_study(content: bytes) -> StudyModel:
    """Parse a model. Raise ValidationError if it is malformed, and PlanError if its plan breaks a rule."""
    first_line, _, progress_json = content.removesuffix(b"}").partition(_BEFORE_PROGRESS)
    plan_json = first_line.removeprefix(_BEFORE_PLAN)
    return StudyModel(plan_json, *_read_plan(plan_json), StudyProgress.model_validate_json(progress_json))


@lru_cache(_CACHED_STUDIES)
def _read_plan(plan_json: bytes) -> tuple[StudyPlan, tuple[AnyAnalysis, ...]]:
    plan = StudyPlan.model_validate_json(plan_json)
    check_plan(plan)
    return plan, tuple(analysis_of(entry, plan) for entry in plan.entries)
