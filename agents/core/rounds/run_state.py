"""The rules of the dispatcher: select users, plan rounds, assign tasks, start the next round and finish the run.

A round has these steps:

1. ``round.started`` requests it. Any program can publish that without knowing the users or the base model.
2. ``round.planned`` fixes the users and the base model. It is written once, so two dispatchers cannot plan differently.
3. The dispatcher assigns a task to each of these users. ``early_start.py`` lets this begin during the labelling.
4. The aggregator closes the round and publishes its model, or the round fails.
5. The model is evaluated. The dispatcher waits for that only after the last round, or if the run can stop early.

It then requests the next round itself, unless the run has rounds on request.

A simulated user gets a task once the labeller has labelled its examples. A real user needs no labels.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from functools import cached_property
from typing import Literal

from pydantic import ValidationError

from fedbus.agents.core.learning.limits import value_bound
from fedbus.agents.core.rounds.busy_users import BusyUsers
from fedbus.agents.core.rounds.early_start import starts_early
from fedbus.agents.core.rounds.intents import DROPPED_BY_OPERATOR, AssignTasks, Intent, PlanRound, ReadDataset
from fedbus.agents.core.rounds.kinds import RoundRequest, learning_of, population_of
from fedbus.agents.core.rounds.learned_classes import LearnedClasses
from fedbus.agents.core.rounds.progress import PROGRESS_EVENTS, RoundProgress
from fedbus.agents.core.rounds.run_protection import protection_of
from fedbus.agents.core.rounds.run_sentences import finished_run_sentence
from fedbus.agents.core.rounds.settings import check_workable
from fedbus.agents.core.rounds.stopping import StopRule
from fedbus.agents.core.rounds.task_labels import with_task_labels
from fedbus.agents.core.rounds.task_specs import learning_rate_of
from fedbus.agents.core.rounds.user_selection import (
    derived_seed,
    random_generator,
    round_since_origin,
    straggler_epochs,
    without_dropped,
)
from fedbus.agents.core.rounds.user_states import UserStates
from fedbus.agents.core.schemas.events import (
    FROM_IMAGES,
    EvaluationFailed,
    HelperJoined,
    ImagesLabelled,
    ModelEvaluated,
    ModelPublished,
    RoundFailed,
    RoundPlanned,
    RoundStarted,
    RunFinished,
    RunStarted,
    TaskAssigned,
    TaskDropped,
    UserJoined,
)
from fedbus.agents.core.schemas.real_users import WAITING
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.schemas.spelling import as_options
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.problems import describe_error
from fedbus.bus.schemas.values import MAX_EXAMPLES_PER_USER, MAX_SHORT_TEXT, Ref
from fedbus.data.wording import number_of

_ROUNDING = 1e-9
"""Subtracted before rounding up, because a product such as 0.07 * 100 is slightly above 7 in floating point."""


@dataclass
class RunState:
    """The state of one run, built from its events.

    Attributes:
        users: the names of the users in the order of the dataset. Empty until the dataset is read.
        labelled: for each user, the event with their examples, after ``with_task_labels``.
        rounds: the events of each round so far, by number.
        problem: why the run has to fail; empty if it can go on.
    """

    started: RunStarted
    users: tuple[str, ...] = ()
    labelled: dict[str, ImagesLabelled] = field(default_factory=dict)
    rounds: dict[int, RoundProgress] = field(default_factory=dict)
    finished: RunFinished | None = None
    problem: str = ""
    states: UserStates = field(default_factory=UserStates, repr=False)
    _holders: dict[str, str] = field(default_factory=dict, repr=False)
    """For each user whose examples stay on one device, the token of that device. Only it gets the user's tasks."""
    _selected: dict[tuple[int, int], tuple[str, ...]] = field(default_factory=dict, repr=False)
    """The latest result of ``picked``, by round and number of users."""
    _next_round: int = field(default=1, repr=False)
    _busy: BusyUsers | None = field(default=None, repr=False)
    """The users with an open task of an earlier round. It is None unless the run is asynchronous."""
    _is_labelled: bool = field(default=False, repr=False)
    """Whether an asynchronous run has the labels of all users."""

    def __post_init__(self) -> None:
        self.stop = StopRule(self.started.config)
        self._learning = learning_of(self.started.config)
        self._population = population_of(self.started.config)
        self._classes: tuple[str, ...] = ()
        self._learned = LearnedClasses(self.started)
        self._real: dict[str, None] = {}
        """The real users in their order, once the dataset is read. They get tasks even while away."""
        self._problems: dict[str, str] = {}
        """Why a real user cannot take part, or "" if it can."""
        self.further_users = self._population.further_users(self.started.config)
        self._last_model: ModelPublished | None = None
        """The newest model before the current round."""
        self.states.are_controls = self.started.config.has_control
        if (spec := self.started.config.asynchronous) is not None:
            self._busy = BusyUsers(spec.max_staleness)
        self.budget = protection_of(self.started.config).new_budget(self.started, self._assigned_in)

    def _assigned_in(self, number: int) -> Collection[str]:
        return self.rounds[number].assigned if number in self.rounds else ()

    @property
    def run(self) -> str:
        """The run's name."""
        return self.started.run

    def open(self, dataset: bytes | RunDataset) -> None:
        """Read the users from the run's dataset object, and validate the run's settings. Errors go to ``problem``."""
        try:
            check_workable(self.started.config)
            self.read_users(RunDataset.model_validate_json(dataset) if isinstance(dataset, bytes) else dataset)
        except ValidationError as error:
            self.problem = f"dataset: {describe_error(error)}"
        except FedbusError as error:
            self.problem = as_options(f"{error.message} ({error.hint})")

    def read_users(self, dataset: RunDataset) -> None:
        """Read the users from the run's dataset, without validating the run's settings."""
        self.users = tuple(user.user for user in dataset.users)
        self._classes = dataset.classes
        self._holders = {user.user: user.holder for user in dataset.users if user.holder is not None}
        self._real = dict.fromkeys(self._population.real_users(self.started.config, dataset))
        self.states.begin(dataset.states)

    def fold(self, stored: Stored) -> None:
        """Apply one event of this run. Applying it twice changes nothing."""
        if self._busy is not None:
            self._busy.fold(stored)
        self.states.fold(stored)
        data = stored.event.data
        self.further_users.fold(data)
        self._learned.fold(data)
        if isinstance(data, ImagesLabelled):
            # Only the first labels count.
            if data.user not in self.labelled:
                self.labelled[data.user] = with_task_labels(self.started, data)
        elif isinstance(data, UserJoined):
            # A problem that the user can end at any moment, such as a missing approval, must fail no run.
            self._problems[data.user] = "" if data.problem in WAITING else data.reason
        elif isinstance(data, HelperJoined):
            self.budget.join(data)
        elif isinstance(data, RunFinished):
            self.finished = self.finished or data
        elif isinstance(data, PROGRESS_EVENTS):
            self.rounds.setdefault(data.round, RoundProgress(stored.time)).fold(data)
            if isinstance(data, ModelEvaluated | EvaluationFailed):
                self.stop.fold(data)

    def rejection_reason(self, number: int) -> str | None:
        """Return why round ``number`` cannot be requested now, or None.

        While a round is running, the next one can be requested ahead, to set its quorum or deadline. It then waits.
        A round can be requested again until a round fails or the run finishes.
        """
        if self.finished is not None:
            return finished_run_sentence(self.run, self.finished)
        rounds = self.started.config.rounds
        if number > rounds:
            return f"run {self.run} has {number_of(rounds, 'rounds', commas=False)}, there is no round {number}"
        current = self._current_round()
        progress = self.rounds.get(current)
        if progress is not None and progress.failed is not None:
            return f"round {current} of run {self.run} has failed: {progress.failed.reason}"[:MAX_SHORT_TEXT]
        is_running = progress is not None and progress.started is not None
        highest_allowed = current + 1 if is_running else current
        if number > highest_allowed:
            return f"round {number} of run {self.run} cannot come next: round {current} has no model yet"
        return None

    def _current_round(self) -> int:
        """Return the first round that has no model and was not dropped. Advance ``_last_model`` along the way."""
        while progress := self.rounds.get(self._next_round):
            if progress.published:
                self._last_model = progress.published
            elif not self._is_dropped(progress):
                break
            self._next_round += 1
        return self._next_round

    def _is_dropped(self, progress: RoundProgress) -> bool:
        """Return whether a round has failed, and the run goes on from the model before it."""
        return progress.failed is not None and progress.failed.code in self.started.config.survived_failures

    def decide(self) -> Intent | None:
        """Return the next action, or None until another event arrives. The reasons to end the run come first."""
        if self.finished is not None:
            return None
        if self.problem:
            return RunFinished(run=self.run, status="failed", reason=self.problem[:MAX_SHORT_TEXT], rounds=0)
        if not self.users:
            return ReadDataset(self.started.dataset)
        number = self._current_round()
        progress = self.rounds.get(number)
        last = number - 1
        rounds = self.started.config.rounds
        on_request = self.started.config.rounds_on_request
        all_have_problems = len(self._real) == len(self.users) and all(map(self._problems.get, self._real))
        # A run with rounds on request outlasts the problems of its users, once they have shown that it can work.
        if all_have_problems and not (on_request and self._last_model):
            reasons = "; ".join(f"{user}: {self._problems[user]}" for user in self._real)
            return self._finished_event("failed", f"nobody can take part: {reasons}", last)
        if self._last_model and (end := self._learning.end_after(self.started, self._last_model)):
            has_failed = end.status == "failed"
            return self._finished_event("failed", end.reason, last) if has_failed else self._finish(last, end.reason)
        is_unplanned = progress is None or not (progress.planned or progress.failed)
        # A run whose base model meets the target ends only once its operator has requested the first round.
        has_begun = last >= 1 or progress is not None
        if is_unplanned and has_begun:
            # Stopping early depends on the newest model's scores, so the next round waits for them.
            if self.stop.waits_for(self._last_model.round if self._last_model else 0):
                return None
            if reason := self.stop.reason:
                return self._finished_event("completed", reason, last)
        if 1 <= last < rounds and is_unplanned:
            reason = self.budget.reason_to_end(number, self._possible_users(), self._busy_at)
            if reason:
                return self._finish(last, reason)
        if last >= rounds:
            return self._finish(last, self.stop.missed_target)
        if progress is None or progress.started is None:
            # Only an operator can request the first round.
            return RoundStarted(run=self.run, round=number) if last >= 1 and not on_request else None
        return self._continue_round(number, progress)

    def _possible_users(self) -> Iterator[str]:
        """Yield the users who can get a task, or who may once they are labelled."""
        for user in self.users:
            if user not in self.labelled or self._usable(user):
                yield user

    def _awaits_labels(self, user: str) -> bool:
        return user not in self.labelled and user not in self._real

    def _has_chosen_model(self, number: int) -> bool:
        """Return whether the operator has requested round ``number`` with a base model of their choice."""
        progress = self.rounds.get(number)
        return bool(progress and progress.started and progress.started.base_model)

    def _busy_at(self, number: int) -> Collection[str]:
        """Return the users whose open task of an earlier round can count in round ``number``."""
        return () if self._busy is None else self._busy.at(number)

    def _continue_round(self, number: int, progress: RoundProgress) -> Intent | None:
        """Return the next action for a requested round: plan it, assign its missing tasks, or end it."""
        if progress.failed is not None:
            return self._finished_event("failed", f"round {number}: {progress.failed.reason}", number - 1)
        planned = progress.planned
        if self._population.shares_model and planned and self._has_chosen_model(number + 1):
            # The operator wants to go back to an earlier model. End this round now, or web pages would keep the
            # unwanted model until enough users have come to close it.
            reason = "the operator went back to an earlier model"
            return RoundFailed(run=self.run, round=number, reason=reason, code=DROPPED_BY_OPERATOR)
        further = self.further_users.of_round(number)
        is_assigned = planned is not None and len(progress.assigned) >= planned.users + len(further)
        if progress.closed or progress.started is None or is_assigned:
            return None
        if self._busy is not None and not self._is_labelled:
            # An asynchronous run selects among all usable users, so it needs the labels of all.
            self._is_labelled = not any(map(self._awaits_labels, self.users))
            if not self._is_labelled:
                return None
        picked = self.picked(number, progress.started.fraction)
        if progress.started.sites:
            picked = tuple(user for user in picked if user in progress.started.sites)
        if planned is None:
            return self._open_round(number, progress.started, picked)
        epochs = straggler_epochs(self.started.config, picked, round_since_origin(self.started, number))
        usable = (*filter(self._usable, picked), *further)
        waiting = (user for user in usable if self._population.name_in_round(user, number) not in progress.assigned)
        tasks = tuple(self._task(user, planned, epochs.get(user)) for user in waiting)
        if tasks:
            return AssignTasks(tasks)
        return next(self.tasks_to_drop(number), None)

    def tasks_to_drop(self, number: int) -> Iterator[TaskDropped]:
        """Yield the missing events for users who got no label, if the round has counted them in advance."""
        progress = self.rounds.get(number)
        if not (progress and progress.started and progress.planned):
            return
        if not starts_early(self.started.config, progress.started):
            return
        for user in self.picked(number, progress.started.fraction):
            got_no_label = user in self.labelled and not self._usable(user)
            if got_no_label and user not in progress.dropped:
                yield TaskDropped(run=self.run, round=number, user=user)

    def _open_round(self, number: int, started: RoundStarted, picked: tuple[str, ...]) -> Intent | None:
        """Return how a round opens, or its failure.

        Return None while it waits for labels, or a helper has not joined the run.
        """
        config = self.started.config
        budget = self.budget
        if budget.awaited:
            return None
        is_early = starts_early(config, started) and any(map(self._usable, picked))
        if is_early:
            users = picked
        elif any(map(self._awaits_labels, picked)):
            return None
        else:
            users = tuple(filter(self._usable, picked))
        busy = self._busy_at(number)
        tasks = len(users) + len(busy)
        privacy_terms = budget.terms_for(number, users, tasks, self._last_model)
        if isinstance(privacy_terms, RoundFailed):
            return privacy_terms
        newest = self.newest_model(number)
        base = started.base_model or newest
        request = RoundRequest(
            has_other_model=base != newest,
            leaves_out_users=len(picked) < len(self.users),
            has_quorum=self._quorum(started, tasks) < tasks,
        )
        if reason := self._learning.reason_to_refuse(request):
            return RoundFailed(run=self.run, round=number, reason=reason)
        if is_early:
            largest_value = value_bound(len(users), MAX_EXAMPLES_PER_USER)
        elif self._busy is None:
            largest_value = self._largest_value(users)
        else:
            largest_value = self._largest_value_of_all
        intent = PlanRound(
            started=started,
            base_model=base,
            users=users,
            carried=len(busy),
            quorum=max(budget.min_users, self._quorum(started, tasks)),
            learning_rate=learning_rate_of(config, round_since_origin(self.started, number)),
            deadline_s=started.deadline_s or config.quorum.deadline_s,
            server_state=self._server_state(number) if base == newest else self._state_for(base, number),
            largest_value=largest_value,
            terms=privacy_terms,
            sums=self._learning.next_sums(self.started, self._last_model),
        )
        return self._population.adapt_round(config, intent)

    def _state_for(self, model: Ref, number: int) -> Ref | None:
        """Return the server state of a round that starts from another model than the newest.

        A strategy's state, such as momentum, is reset. If the next model follows from the state alone, going back to a
        model means going back to its state. A model from outside the run then keeps the newest state.
        """
        if not self._learning.accumulates:
            return None
        for earlier in range(number - 1, 0, -1):
            published = self.rounds[earlier].published
            if published and published.model.sha256 == model.sha256:
                return published.server_state
        if model.sha256 == self.started.base_model.sha256:
            # The base model belongs to the state with which the first round began.
            return self._server_state(1)
        return self._server_state(number)

    def _largest_value(self, users: tuple[str, ...]) -> float:
        """Return the largest magnitude in an update with which these users' weighted sum cannot overflow."""
        return value_bound(len(users), max(self._weight(user) for user in users))

    @cached_property
    def _largest_value_of_all(self) -> float:
        """The limit for an asynchronous run. All its rounds have the same, because a task can count in several."""
        return self._largest_value(self._usable_users)

    @cached_property
    def _usable_users(self) -> tuple[str, ...]:
        """The users who can get a task. Only valid once all users are labelled."""
        return tuple(user for user in self.users if self._usable(user))

    def _quorum(self, started: RoundStarted, tasks: int) -> int:
        """Return how many updates close a round with this many open tasks."""
        spec = self.started.config.asynchronous
        if spec is None or started.quorum is not None:
            return quorum_of(started.quorum or self.started.config.quorum.fraction, tasks)
        return min(spec.buffer or tasks, tasks)

    def newest_model(self, number: int) -> Ref:
        """Return the model of the previous round, or the run's base model."""
        before = self.rounds.get(number - 1)
        if before and before.planned and self._is_dropped(before):
            return before.planned.base_model
        return before.published.model if before and before.published else self.started.base_model

    def _server_state(self, number: int) -> Ref | None:
        """Return the strategy's state, such as its momentum, that was published with ``newest_model``."""
        before = self.rounds.get(number - 1)
        origin = self.started.forked_from
        if before and before.planned and self._is_dropped(before):
            return before.planned.server_state
        if before and before.published:
            return before.published.server_state
        # This is the first round. A fork takes over the state of its origin.
        if origin is not None:
            return origin.server_state or self.started.server_state
        return self.started.server_state

    def picked(self, number: int, fraction: float | None = None) -> tuple[str, ...]:
        """Return the users selected for a round at random, in the order of the dataset.

        An asynchronous run selects users without an open task, until ``fraction`` of all users have one. A run with a
        privacy budget selects only users who have some of it left.
        """
        config = self.started.config
        busy = self._busy_at(number)
        free = self.users
        if self._busy is not None:
            free = tuple(user for user in self._usable_users if user not in busy)
        if fraction is None or config.rounds_on_request:
            # A round on request asks all users, so that it also learns whose earlier updates have to leave the model.
            fraction = config.fraction
        wanted = math.ceil(fraction * len(self.users) - _ROUNDING)
        count = max(1, wanted - len(busy))
        if count >= len(free) and config.training.stragglers is None and self.budget.is_unlimited:
            return free
        if (number, count) not in self._selected:
            # Cached, because this is called after every event. Only the current round is needed.
            since = round_since_origin(self.started, number)
            generator = random_generator(config.seed, "users", since)
            selected = self.budget.select(free, count, generator, number)
            self._selected = {(number, count): without_dropped(config, selected, since)}
        return self._selected[number, count]

    def _usable(self, user: str) -> bool:
        """Return whether the user has anything to train on."""
        if user in self._real:
            return True
        # Another program may have published ``round.planned`` before all users were labelled.
        return user in self.labelled and any(label is not None for label in self.labelled[user].labels)

    def _weight(self, user: str) -> int:
        """Return the weight of a user's update, its number of labelled examples. For a real user, return the limit."""
        if user in self._real:
            return self.started.config.max_own_examples
        labels = self.labelled[user].labels
        return len(labels) - labels.count(None)

    def _task(self, user: str, planned: RoundPlanned, epochs: int | None) -> TaskAssigned:
        """Return a user's task. Only a simulated user's task has stored examples (``shard``) and labels."""
        labelled = None if self._population.keeps_examples or user in self._real else self.labelled[user]
        return TaskAssigned(
            run=self.run,
            round=planned.round,
            user=self._population.name_in_round(user, planned.round),
            shard=labelled.shard if labelled else None,
            labels=labelled.labels if labelled else (),
            spec=planned.spec,
            seed=self._seed(user, planned.round),
            epochs=epochs,
            state=self.states.of(user),
            holder=self._holders.get(user),
            weights=labelled.weights if labelled else (),
        )

    def _seed(self, user: str, number: int) -> int:
        """Return a task's seed. The special seed ``FROM_IMAGES`` gives an image the same augmented copies each time."""
        config = self.started.config
        # Without a batch size, each step trains on one image together with its augmented copies.
        if config.training.augmentation.per_image and config.steps.batch_size is None:
            return FROM_IMAGES
        return derived_seed(config.seed, user, round_since_origin(self.started, number))

    def _finish(self, last: int, reason: str = "") -> Intent | None:
        """Finish a run that has all its models, once the last one is evaluated or its evaluation has failed."""
        progress = self.rounds[last]
        has_evaluations = self._learning.has_scores and self._population.has_evaluations(self.started.config)
        if progress.evaluated or progress.failed or not has_evaluations:
            return self._finished_event("completed", reason, last)
        if progress.evaluation_failed is not None:
            missing = f"the model of round {last} has no evaluation: {progress.evaluation_failed.reason}"
            return self._finished_event("completed", "; ".join(filter(None, (reason, missing))), last)
        return None

    def _finished_event(self, status: Literal["completed", "failed"], reason: str, last: int) -> RunFinished:
        model = self.newest_model(last + 1)
        end = RunFinished(run=self.run, status=status, reason=reason[:MAX_SHORT_TEXT], rounds=last, final_model=model)
        return self._learned.judged(end, self._last_model, self._classes) if self._last_model else end


def quorum_of(fraction: float, users: int) -> int:
    """Return how many accepted updates close a round: this fraction of its users, rounded up, and at least 1."""
    return max(1, math.ceil(fraction * users - _ROUNDING))
