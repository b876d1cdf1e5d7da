"""Define the two kinds of learning that compute statistics: a single regression, and an analysis plan."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from fedbus.agents.core.rounds.kinds import Learning, RoundRequest, RunEnd
from fedbus.artifacts.task_type_names import SURVIVAL
from fedbus.data.wording import number_of
from fedbus.statistics.fit_settings import fit_conflicts, plan_conflicts, privacy_conflicts

if TYPE_CHECKING:
    from fedbus.agents.core.rounds.round_sum import RoundSum, SumInputs
    from fedbus.agents.core.schemas.events import ModelPublished, RunStarted
    from fedbus.agents.core.schemas.protection import ProtectionSpec
    from fedbus.agents.core.schemas.run_config import Conflict, RunConfig


class FitLearning(Learning):
    """Each round is a step of a solver, which states with its model how many sums it needs next."""

    NAME = "fit"
    sends_sums = True
    converges = True
    has_fixed_size = False
    example_noun = "rows"

    def conflicts(self, config: RunConfig) -> Iterator[Conflict]:
        yield from privacy_conflicts(config)
        yield from fit_conflicts(config)

    def conflicts_elsewhere(self, config: RunConfig) -> Iterator[Conflict]:
        return privacy_conflicts(config)

    def needs_task_type(self, config: RunConfig) -> bool:
        return self.has_scores and config.kind != SURVIVAL

    def conflicts_with_protection(self, config: RunConfig, spec: ProtectionSpec) -> Iterator[Conflict]:
        model = f"the {config.fit_in_words}"
        if spec.noise != 0 or spec.adaptive_clipping:
            yield f"{model} cannot have noise or clipping from helpers", "use `masked` or `row_epsilon`"
        if spec.max_participations:
            yield f"{model} needs everybody in every round", "omit `protection.max_participations`"

    def next_sums(self, started: RunStarted, newest: ModelPublished | None) -> int:
        progress = (newest or started).fit
        return progress.sums if progress else 0

    def reason_to_refuse(self, request: RoundRequest) -> str:
        # Each Newton step continues the previous one, and needs the same rows.
        if request.has_other_model or request.leaves_out_users:
            return "a round of a fit cannot have another base model or a fraction of the users"
        return ""

    def new_sum(self, inputs: SumInputs) -> RoundSum:
        from fedbus.statistics.fit_sum import TableSum

        return TableSum(inputs)

    def end_after(self, started: RunStarted, newest: ModelPublished) -> RunEnd | None:
        if newest.fit and newest.fit.result:
            return RunEnd(f"the fit has its result after {number_of(newest.round, 'rounds')}")
        return None


class PlanLearning(FitLearning):
    """All analyses of a plan share the rounds. The result is a report, and no model."""

    NAME = "plan"
    has_scores = False
    has_secret_state = True

    def conflicts(self, config: RunConfig) -> Iterator[Conflict]:
        yield from plan_conflicts(config)
        yield from super().conflicts(config)

    def reason_to_refuse(self, request: RoundRequest) -> str:
        if reason := super().reason_to_refuse(request):
            return reason
        return "a round of a plan cannot have a quorum" if request.has_quorum else ""

    def new_sum(self, inputs: SumInputs) -> RoundSum:
        from fedbus.statistics.fit_sum import StudySum

        return StudySum(inputs)

    def end_after(self, started: RunStarted, newest: ModelPublished) -> RunEnd | None:
        end = newest.fit.study if newest.fit else None
        if end is None:
            return None
        if end.refused == end.analyses:
            return RunEnd("every analysis of the plan is refused", "failed")
        reason = f"the plan has its results after {number_of(newest.round, 'rounds')}"
        if end.refused:
            reason += f", except for {end.refused} of its {end.analyses} analyses"
        return RunEnd(reason)
