"""Define the kind of learning of the runs with the strategy ``class-sums``."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from fedbus.agents.core.rounds.kinds import Learning
from fedbus.agents.core.schemas.class_sums import CLASS_SUMS

if TYPE_CHECKING:
    from fedbus.agents.core.rounds.round_sum import RoundSum, SumInputs
    from fedbus.agents.core.schemas.protection import ProtectionSpec
    from fedbus.agents.core.schemas.run_config import Conflict, RunConfig
    from fedbus.artifacts.manifest import ArtifactManifest


class ClassSumLearning(Learning):
    """The server solves for a linear head, in which each example counts once."""

    NAME = f"strategy={CLASS_SUMS}"
    sends_sums = True
    sends_class_sums = True
    has_bounded_updates = True
    accumulates = True
    has_secret_state = True

    def with_defaults(self, config: RunConfig) -> RunConfig:
        from fedbus.class_sums.settings import with_one_pass

        return with_one_pass(config)

    def conflicts(self, config: RunConfig) -> Iterator[Conflict]:
        from fedbus.class_sums.settings import class_sum_conflicts

        return class_sum_conflicts(config)

    def conflicts_with_protection(self, config: RunConfig, spec: ProtectionSpec) -> Iterator[Conflict]:
        if spec.noise != 0 or spec.adaptive_clipping:
            yield (
                "class sums cannot have noise or clipping: noise would drown the few answers of a round",
                "use `masked`, or another strategy",
            )

    def check_model(self, config: RunConfig, manifest: ArtifactManifest) -> None:
        """Raise NoLinearHeadError if the model has no head that class sums can solve for."""
        self.first_sums(config, manifest)

    def first_sums(self, config: RunConfig, manifest: ArtifactManifest) -> int:
        from fedbus.class_sums.settings import head_shape, sums_in_update

        return sums_in_update(config, head_shape(config, manifest))

    def new_sum(self, inputs: SumInputs) -> RoundSum:
        from fedbus.class_sums.head_sum import HeadSum
        from fedbus.class_sums.taught_sum import TaughtSum

        return TaughtSum(inputs) if inputs.started.config.teaches_sites else HeadSum(inputs)
