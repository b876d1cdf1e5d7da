"""Define what the rules ask of a run's ``Learning`` and ``Population``. The defaults are those of federated averaging.

A kind is a subclass with a ``NAME``, in ``agents/core/kinds`` or in the ``run_kinds.py`` of an extension. It has one
instance, which keeps no state, and its properties are those of ``schemas/run_kinds.py``.

Every command that reads a run's settings loads all kinds. So their modules import code that computes only inside the
methods that need it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Literal, NamedTuple, cast

from fedbus.agents.core.schemas.run_kinds import LearningTraits, PopulationTraits, learnings, populations

if TYPE_CHECKING:
    from fedbus.agents.core.privacy.accounting import Terms
    from fedbus.agents.core.rounds.intents import PlanRound
    from fedbus.agents.core.rounds.round_sum import RoundSum, SumInputs
    from fedbus.agents.core.rounds.state import RoundState
    from fedbus.agents.core.schemas.events import ModelPublished, RunStarted
    from fedbus.agents.core.schemas.protection import ProtectionSpec
    from fedbus.agents.core.schemas.run_config import Conflict, RunConfig
    from fedbus.agents.core.schemas.run_dataset import RunDataset
    from fedbus.agents.core.strategies.registry import AnyStrategy
    from fedbus.artifacts.manifest import ArtifactManifest
    from fedbus.bus.schemas.payload import Payload


class Kind:
    """The rules for settings, which both sorts of kinds have. A conflict is a reason and its remedy."""

    def conflicts(self, config: RunConfig) -> Iterable[Conflict]:
        """Return the settings that cannot work in a run of this kind."""
        return ()

    def conflicts_elsewhere(self, config: RunConfig) -> Iterable[Conflict]:
        """Return the settings that need this kind, in a run of another one."""
        return ()

    def conflict_with_steps(self, config: RunConfig, strategy: AnyStrategy) -> Conflict | None:
        """Return why a strategy cannot have each user's number of training steps, if it should need them."""
        return None


class RunEnd(NamedTuple):
    """Why a run ends before its last round. It completes once its last model is scored, if models have scores."""

    reason: str
    status: Literal["completed", "failed"] = "completed"


class RoundRequest(NamedTuple):
    """The options with which an operator has requested a round. An ordinary round has none of them."""

    has_other_model: bool
    leaves_out_users: bool
    has_quorum: bool


class Learning(Kind, LearningTraits):
    """The way from the users' examples to a model. The methods are in the order in which a run needs them."""

    def with_defaults(self, config: RunConfig) -> RunConfig:
        """Return the config of a new run with the settings that follow from this kind."""
        return config

    def needs_task_type(self, config: RunConfig) -> bool:
        """Return whether a built-in task type computes the run's scores."""
        return self.has_scores

    def conflicts_with_protection(self, config: RunConfig, spec: ProtectionSpec) -> Iterable[Conflict]:
        """Return the settings of secure aggregation and differential privacy that cannot work."""
        return ()

    def conflict_with_layers(self, config: RunConfig) -> Conflict | None:
        """Return why a strategy cannot know the model's layers, if it should need them."""
        return None

    def check_model(self, config: RunConfig, manifest: ArtifactManifest) -> None:
        """Raise a FedbusError if the run cannot learn this model."""

    def first_sums(self, config: RunConfig, manifest: ArtifactManifest) -> int:
        """Return the number of integers in an update of round 1, or 0 if users train weights."""
        return 0

    def next_sums(self, started: RunStarted, newest: ModelPublished | None) -> int:
        """Return that number for the round after the newest model. By default, it never changes."""
        return started.fit.sums if started.fit else 0

    def reason_to_refuse(self, request: RoundRequest) -> str:
        """Return why a round fails as it was requested, or an empty text."""
        return ""

    def new_sum(self, inputs: SumInputs) -> RoundSum:
        """Return the object that adds a round's updates. By default, the strategy then makes the model."""
        from fedbus.agents.core.rounds.round_sum import RoundSum
        from fedbus.agents.core.rounds.unmasking import MaskedRoundSum

        return MaskedRoundSum(inputs) if inputs.is_masked else RoundSum(inputs)

    def end_after(self, started: RunStarted, newest: ModelPublished) -> RunEnd | None:
        """Return why the run ends with this model, or None if it may go on."""
        return None


class FurtherUsers:
    """Follows a run's events, and adds users to a round that is already open. By default there are none."""

    def fold(self, data: Payload) -> None:
        """Apply one event of the run. Applying it twice changes nothing."""

    def of_round(self, number: int) -> tuple[str, ...]:
        """Return the users that were added to a round so far."""
        return ()


class Population(Kind, PopulationTraits):
    """The users of a run.

    Attributes:
        data_argument: what ``fedbus artifacts build --data`` takes for their examples.
        size_setting: the setting for their number.
        hostile_warning: what one Byzantine user can do under secure aggregation, if that is worse than usual.
    """

    data_argument = "DATASET"
    size_setting = "users"
    hostile_warning = ""

    def conflicts_with_terms(self, config: RunConfig, terms: Terms) -> Iterable[Conflict]:
        """Return why their clients would refuse the privacy terms of a run."""
        return ()

    def scorers(self, config: RunConfig) -> tuple[str, ...]:
        """Return the users who score each model on their own examples."""
        return ()

    def has_evaluations(self, config: RunConfig) -> bool:
        """Return whether an evaluation follows each model, so that the run has to wait for the last one."""
        return True

    def real_users(self, config: RunConfig, dataset: RunDataset) -> tuple[str, ...]:
        """Return the users who bring their own examples, and so wait for no labeller."""
        # A simulation whose own code loads the examples stores none, not even a test set.
        return tuple(user.user for user in dataset.users) if dataset.held_out is None else ()

    def name_in_round(self, user: str, number: int) -> str:
        """Return a user's name in the events of a round."""
        return user

    def further_users(self, config: RunConfig) -> FurtherUsers:
        """Return a new object with which the dispatcher adds users to open rounds."""
        return FurtherUsers()

    def most_updates(self, config: RunConfig) -> int:
        """Return how many updates one sender may have in a round."""
        return 1

    def adapt_round(self, config: RunConfig, intent: PlanRound) -> PlanRound:
        """Return how the dispatcher opens a round, given how it would for any other users."""
        return intent

    def interrupted_round(self, config: RunConfig, data: Payload) -> int:
        """Return an earlier round that this event ends too, or else 0."""
        return 0

    def new_round(self, started: RunStarted, number: int) -> RoundState:
        """Return the state machine that decides which updates of a round count, and when it closes."""
        from fedbus.agents.core.rounds.asynchronous import AsynchronousRound
        from fedbus.agents.core.rounds.state import RoundState

        config = started.config
        if (spec := config.asynchronous) is None:
            return RoundState(started.run, number, config.quorum)
        return AsynchronousRound(
            started.run,
            number,
            config.quorum,
            period_s=spec.period_s,
            max_staleness=spec.max_staleness,
            is_last=number == config.rounds,
        )


def learning_of(config: RunConfig) -> Learning:
    """Return ``config.learning`` with its behaviour, which schemas do not know."""
    return cast(Learning, config.learning)


def population_of(config: RunConfig) -> Population:
    """Return ``config.population`` with its behaviour, which schemas do not know."""
    return cast(Population, config.population)


def kind_conflicts(config: RunConfig) -> Iterator[Conflict]:
    """Yield the settings that the run's two kinds refuse, and then those that need another kind."""
    own = (learning_of(config), population_of(config))
    for kind in own:
        yield from kind.conflicts(config)
    for other in (*learnings().values(), *populations().values()):
        if isinstance(other, Kind) and other not in own:
            yield from other.conflicts_elsewhere(config)
