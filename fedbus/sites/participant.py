"""Turn the results of a site's learner into the updates and scores that may leave the site.

The caller first sends ``joined``. It then calls ``train`` for each task, and ``evaluate`` for each model, beginning
with the base model. Evaluations can lag behind the training.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np

from fedbus.agents.core.learning.limits import value_bound
from fedbus.agents.core.learning.task import TaskResult
from fedbus.agents.core.rounds.task_specs import learning_rate_of, round_spec
from fedbus.agents.core.rounds.user_selection import derived_seed, round_since_origin
from fedbus.agents.core.schemas.events import SiteEvaluation, TaskAssigned, UserEvaluated, UserJoined
from fedbus.agents.core.schemas.real_users import MAX_WEIGHT, Problem, ScoreSums, UserSums
from fedbus.agents.core.schemas.results import Score, UpdateMetrics
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.runtime.pooling import score_of_sums
from fedbus.bus.process.files import replacing, write_atomically
from fedbus.bus.process.systems import when_free
from fedbus.bus.schemas.values import Ref
from fedbus.own_code.results import check_update
from fedbus.sites.examples.doubts import PersonCounts, Reading, classes_to_report, doubts_of
from fedbus.sites.learner import LocalTask, SiteLearner, SiteProblemError, SiteRun, SiteSetup, Vector, mapped_vector
from fedbus.sites.problems import as_site_problem

log = logging.getLogger(__name__)


class SiteScores(NamedTuple):
    """The message for the gateway, and the scores that the site itself sees, even if the message omits them."""

    message: SiteEvaluation
    score: Score | None = None
    alone: Score | None = None


class OwnCells(NamedTuple):
    """Sentences with exact counts, which only the site's operator sees.

    ``at_stake`` names the analyses of a plan that the site answers only with ``--small-cells``.
    """

    small: Sequence[str] = ()
    invalid_values: Sequence[str] = ()
    at_stake: str = ""


@dataclass(frozen=True)
class RoundFiles:
    """The files in ``folder`` whose names consist of ``name`` and the number of a round, such as ``state.3``.

    One file would not do: a site can score a round while it trains a later one, and can be asked to repeat a round.
    """

    folder: Path
    name: str

    def rounds(self) -> list[int]:
        """Return the rounds that have a file, in ascending order."""
        return sorted(int(path.suffix[1:]) for path in self.folder.glob(f"{self.name}.*"))

    def write(self, number: int, content: bytes) -> None:
        """Write the file of a round."""
        write_atomically(self._path(number), content)

    def of(self, number: int) -> bytes | None:
        """Return the content of a round's file, if it has one."""
        path = self._path(number)
        return path.read_bytes() if path.exists() else None

    def newest(self, last: int) -> bytes | None:
        """Return the content of the newest file up to the round ``last``, if there is one."""
        rounds = self._until(last)
        return self.of(rounds[-1]) if rounds else None

    def drop_outdated(self, last: int) -> None:
        """Delete the files that are older than the one that ``newest(last)`` reads."""
        for number in self._until(last)[:-1]:
            when_free(self._path(number).unlink)

    def drop_from(self, first: int) -> None:
        """Delete the files of the round ``first`` and of all later ones."""
        for number in self.rounds():
            if number >= first:
                when_free(self._path(number).unlink)

    def _until(self, last: int) -> list[int]:
        return [number for number in self.rounds() if number <= last]

    def _path(self, number: int) -> Path:
        return self.folder / f"{self.name}.{number}"


class Participant:
    """A site in a run. It keeps its state in the run's folder, so a restarted site continues with the same results."""

    def __init__(self, setup: SiteSetup, run: SiteRun, learner: SiteLearner[Any]) -> None:
        self._setup = setup
        self.run = run
        self.learner = learner
        self._states = RoundFiles(run.folder, "state")
        """A file for each round with the *state*: whatever that round's training passes on to the next one."""
        self._metrics = RoundFiles(run.folder, "metrics")
        """A file for each round with the metrics of its training, which are sent with the round's evaluation."""
        self._trains_alone = not run.started.config.skip_alone
        self._has_explained_count = False
        self._last_scored_round = 0
        """The round of the latest evaluation. Later ones still need their states and metrics."""

    @property
    def joined(self) -> UserJoined:
        """The event with which the site accepts the run."""
        examples, held_out = self.learner.sizes
        run = self.run
        return UserJoined(
            run=run.started.run,
            user=run.site,
            examples=examples,
            held_out=held_out,
            doubts=doubts_of(self._setup, run),
            classes=classes_to_report(self._setup, run),
        )

    @property
    def own_cells(self) -> OwnCells | None:
        """The cells about which the operator may have to decide. Only a fit without noise has any."""
        return None

    def read(self, model: Ref) -> Any:
        """Return a model in the form that the learner takes."""
        return self.learner.read(self.run.file_of(model))

    def state_after(self, number: int) -> bytes | None:
        """Return the newest stored state up to the round ``number``, or None if there is none."""
        return self._states.newest(number)

    def train(self, task: TaskAssigned, spec: TaskSpec, check: Callable[[], None]) -> TaskResult:
        """Train a task. The metrics have no loss, because that of a step describes only a few examples."""
        began = time.monotonic()
        base = self.read(spec.base_model)
        self._forget_from(task.round)
        # A control variate of SCAFFOLD is kept by the server, and comes with the task. Other states stay at the site.
        state = self.run.file_of(task.state).read_bytes() if task.state else self.state_after(task.round - 1)
        # The server's control variate is the first vector in its file, and others may follow.
        control = mapped_vector(self.run.file_of(spec.control))[: len(base)] if spec.control else None
        fetched = time.monotonic()
        trained = self.learner.train(base, LocalTask(spec, task.seed, check, state, control))
        if trained.sums is None:
            self._check_update(trained.delta)
        # The number of examples is the update's weight in the average. ``own_examples`` marks an update on examples
        # that the server does not have, so it comes without predictions.
        examples = min(trained.examples, MAX_WEIGHT)
        metrics = UpdateMetrics(
            predictions=(),
            examples=examples,
            mismatched_images=0,
            trained_images=examples,
            fetch_s=fetched - began,
            train_s=time.monotonic() - fetched,
            own_examples=True,
            platform="native",
        )
        if trained.metrics:
            self._metrics.write(task.round, trained.metrics.model_dump_json().encode())
        # Delete the files that are superseded by the given round. A repeat of this task needs those of the previous
        # round, and evaluations that lag behind need all since the last scored one.
        for files in (self._states, self._metrics):
            files.drop_outdated(min(task.round - 1, self._last_scored_round))
        if spec.has_control:
            # With SCAFFOLD, the state is uploaded beside the update, so nothing is stored here.
            control_variate = trained.state or state or b""
            return TaskResult(trained.delta, metrics, np.frombuffer(control_variate, "<f4"))
        if trained.state is not None:
            self._states.write(task.round, trained.state)
        return TaskResult(trained.delta, metrics, sums=trained.sums)

    def _forget_from(self, number: int) -> None:
        """Delete the results of this round and of later ones. A server restored from a backup repeats these rounds."""
        rounds = self._states.rounds()
        has_earlier = any(kept < number for kept in rounds)
        has_later = any(kept > number for kept in rounds)
        # Later states show that the run went back. Without an earlier one, the needed state was deleted as outdated.
        if number > 1 and has_later and not has_earlier:
            log.warning(
                "%s: the run went back to round %d, and the state from before it is gone, so the site has none",
                self.run.started.run,
                number,
            )
        self._states.drop_from(number)
        self._metrics.drop_from(number)

    def _check_update(self, delta: Vector) -> None:
        """Raise SiteProblemError if a value is not finite, or could overflow the aggregator's fixed-point sum."""
        sites = self.run.started.config.selected_users
        with as_site_problem():
            check_update(delta, self.run.manifest.trainable, value_bound(sites, MAX_WEIGHT), sites)

    def evaluate(self, number: int, model: Ref, check: Callable[[], None]) -> SiteScores:
        """Measure the model of a round, and one that the site has trained alone for as many rounds."""
        event = UserEvaluated(run=self.run.started.run, round=number, user=self.run.site, model=model.sha256)
        self._last_scored_round = number
        sums = self._held_out_sums(number, model, check)
        stored = self._metrics.of(number)
        training = ScoreSums.model_validate_json(stored) if stored else None
        if sums == "no_evaluate" and training:
            # The site's own code has no ``evaluate``, so the metrics of its training serve as the scores.
            return self._measured(event, UserSums(parts=(training,)), alone=None)
        if not isinstance(sums, UserSums):
            return SiteScores(_without_scores(event, sums))
        alone = None
        if number > 0 and self._trains_alone:
            alone = self._alone(number, model, check)
        held_out_only = self._measured(event, sums, alone)
        if training is None:
            return held_out_only
        # The training has returned metrics too. They leave only together with the held-out scores, and only if they
        # are means over so many examples that they reveal no single one.
        with_training = self._measured(event, sums.model_copy(update={"training": training}), alone)
        sends_scores = held_out_only.message.sums is not None
        persons = self._person_counts()
        count = persons.training if persons else training.examples
        if sends_scores and self._are_enough(count, "metrics of train"):
            return with_training
        # Only the operator sees the metrics of the training.
        return with_training._replace(message=held_out_only.message)

    def own_scores(self, model: Ref) -> dict[str, Score]:
        """Return further scores of the last model by name, which only the site's operator sees.

        There are none by default.
        """
        return {}

    def _held_out_sums(self, number: int, model: Ref, check: Callable[[], None]) -> UserSums | Problem:
        """Return a model's sums on the held-out examples, or the code of the reason why there are none."""
        task = replace(self._own_task(number, model, check), state=self.state_after(number))
        try:
            return self.learner.evaluate(self.read(model), task)
        except SiteProblemError as error:
            # Tolerate own code that fails on the base model. Flower never evaluates before the first training, so a
            # Flower app may rely on a state that does not exist yet.
            if number > 0 or error.problem != "code_failed":
                raise
            log.warning(
                "%s: the first model gets no score, and the site goes on: %s", self.run.started.run, error.message
            )
            return error.problem

    def _measured(self, event: UserEvaluated, sums: UserSums, alone: Score | None) -> SiteScores:
        """Return the scores, with a message that has them only if the site's rules let them leave."""
        score = self._score(sums)
        examples = sum(part.examples for part in sums.parts)
        if self._setup.keeps_scores:
            return SiteScores(_without_scores(event, "kept"), score, alone)
        persons = self._person_counts()
        # A person can be in both halves, so the smaller one may decide.
        count = min(persons.held_out, 2 * persons.smaller_half) if persons else examples
        if not self._are_enough(count, "scores"):
            return SiteScores(_without_scores(event, "few_persons" if persons else "too_few"), score, alone)
        event = event.model_copy(update={"examples": examples, "score": score, "alone": alone})
        return SiteScores(SiteEvaluation(event=event, sums=sums), score, alone)

    def _person_counts(self) -> PersonCounts | None:
        """Return the persons behind the site's scores, or None if each example is one."""
        reading = Reading.of(self.run)
        return reading.persons if reading else None

    def _are_enough(self, count: int, what: str) -> bool:
        """Return whether means over this many persons may leave the site. The first refusal logs both numbers."""
        # Scores are sent for each half of the held-out examples, and each half needs `min_count` of them.
        needed = 2 * self._setup.min_count
        if count < needed and not self._has_explained_count:
            self._has_explained_count = True
            # A fit has its estimates without scores, and a rehearsal of one can have hundreds of tiny sites.
            log.log(
                logging.INFO if self.run.started.config.fit else logging.WARNING,
                "%s: %s sends no %s: they describe %d %s, and --min-count %d needs %d",
                self.run.started.run,
                self.run.site,
                what,
                count,
                "persons" if self._person_counts() else "examples",
                self._setup.min_count,
                needed,
            )
        return count >= needed

    def _score(self, sums: UserSums) -> Score:
        return score_of_sums(self.run.started.config, self.run.dataset.classes, sums)

    def _own_task(self, number: int, model: Ref, check: Callable[[], None]) -> LocalTask:
        """Return a task with the seed and the settings of a round, but without SCAFFOLD's and FedProx's corrections."""
        started = self.run.started
        # Round 0 has no learning rate, and takes that of round 1.
        # A forked run continues the seeds and learning rates of its original.
        overall_round = round_since_origin(started, number)
        spec = round_spec(started, number, model, learning_rate_of(started.config, max(1, overall_round)))
        spec = spec.model_copy(update={"has_control": False, "proximal": 0.0})
        return LocalTask(spec, derived_seed(started.config.seed, self.run.site, overall_round), check)

    def _alone(self, number: int, model: Ref, check: Callable[[], None]) -> Score | None:
        """Train the site's model alone up to round ``number``, and return its score. A failure ends such training.

        Only subclasses that override this method use ``model``, the shared model of that round.
        """
        path = self.run.folder / "alone.npz"
        done, parameters, state = self._stored_alone(path, number)

        def task_of(round_number: int) -> LocalTask:
            # This reads the present ``state``, which the loop below advances. Empty bytes stand for no state.
            task = self._own_task(round_number, self.run.started.base_model, check)
            return replace(task, state=state or None, is_alone=True)

        try:
            for missing in range(done + 1, number + 1):
                trained = self.learner.train(parameters, task_of(missing))
                parameters = np.asarray(parameters + trained.delta)
                state = trained.state or state
                with replacing(path) as file:
                    np.savez(file, round=missing, parameters=parameters, state=np.frombuffer(state, np.uint8))
            sums = self.learner.evaluate(parameters, task_of(number))
        except SiteProblemError as error:
            log.warning(
                "%s: %s trains no local-only baseline, which uses a separate folder. It goes on with the others: %s",
                self.run.started.run,
                self.run.site,
                error.message,
            )
            self._trains_alone = False
            return None
        return self._score(sums) if isinstance(sums, UserSums) else None

    def _stored_alone(self, path: Path, last: int) -> tuple[int, Vector, bytes]:
        """Return the rounds, the parameters and the state of the model alone. Begin again if it is beyond ``last``."""
        if path.exists():
            with np.load(path) as saved:
                if saved["round"] <= last:
                    return int(saved["round"]), saved["parameters"], saved["state"].tobytes()
        return 0, self.read(self.run.started.base_model), b""


def _without_scores(event: UserEvaluated, problem: Problem) -> SiteEvaluation:
    return SiteEvaluation(event=event.model_copy(update={"problem": problem}))


def task_identity(task: TaskAssigned) -> str:
    """Return the fields in which two tasks must be equal to count as the same."""
    return task.model_dump_json(include={"round", "spec", "seed", "state"})
