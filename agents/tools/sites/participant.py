"""Do a site's work in one run, and decide which results leave it. Live sites and their simulation share this."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.learning.limits import largest_magnitude, value_bound
from fedbus.agents.core.learning.task import TaskResult
from fedbus.agents.core.rounds.plan import learning_rate_of, round_spec
from fedbus.agents.core.rounds.user_selection import derived_seed, round_since_origin
from fedbus.agents.core.schemas.events import SiteEvaluation, TaskAssigned, UserEvaluated, UserJoined
from fedbus.agents.core.schemas.real_users import MAX_WEIGHT, UserSums
from fedbus.agents.core.schemas.results import Score, UpdateMetrics
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.runtime.pooling import score_of_sums
from fedbus.agents.tools.sites.learner import Learner, LocalTask, SiteProblemError, SiteRun, SiteSetup, Vector
from fedbus.bus.process.files import replacing, write_atomically
from fedbus.bus.schemas.values import Ref

log = logging.getLogger(__name__)


class Measured(NamedTuple):
    """The message for the gateway, and the scores that the site itself sees."""

    message: SiteEvaluation
    score: Score | None = None
    alone: Score | None = None


class Participant:
    """A site in a run. It keeps its state in the run's folder, so a restarted site continues with the same results."""

    def __init__(self, setup: SiteSetup, run: SiteRun, learner: Learner) -> None:
        self._setup, self.run, self.learner = setup, run, learner
        self._trains_alone = not run.started.config.skip_alone
        self._scored = 0
        """The round of the latest evaluation. Later ones still need their states."""

    @property
    def joined(self) -> UserJoined:
        """The event with which the site accepts the run."""
        examples, held_out = self.learner.sizes
        return UserJoined(run=self.run.started.run, user=self.run.site, examples=examples, held_out=held_out)

    def parameters(self, model: Ref) -> Vector:
        """Return the values of a model, without reading them into memory."""
        return np.memmap(self.run.file_of(model), "<f4", "r")

    def _states_until(self, last: int) -> list[Path]:
        states = {int(path.suffix[1:]): path for path in self.run.folder.glob("state.*")}
        return [states[number] for number in sorted(states) if number <= last]

    def train(self, task: TaskAssigned, spec: TaskSpec, check: Callable[[], None]) -> TaskResult:
        """Train a task. The metrics have no loss, because that of a step describes only a few examples."""
        began, base = time.monotonic(), self.parameters(spec.base_model)
        # Only a control variate goes to the server, whose strategy needs it.
        earlier = self._states_until(task.round - 1)
        state = self.run.file_of(task.state) if task.state else earlier.pop() if earlier else None
        control = self.parameters(spec.control)[: len(base)] if spec.control else None
        local, fetched = (
            LocalTask(spec, task.seed, check, state.read_bytes() if state else None, control),
            time.monotonic(),
        )
        trained = self.learner.train(base, local)
        if not np.isfinite(largest := largest_magnitude(trained.delta)):
            raise SiteProblemError(
                "not_finite",
                f"the parameters have a NaN or an infinity after the training of round {task.round}",
                hint="look for gaps or huge values in the data, or ask the coordinator for a lower learning rate",
            )
        if largest > (bound := value_bound(self.run.started.config.selected_users, MAX_WEIGHT)):
            raise SiteProblemError(
                "too_large",
                f"round {task.round} has changed a parameter by {largest:.4g}, and the run takes up to {bound:.4g}",
                hint="standardise the inputs, or lower the learning rate; leave counters out of the parameters",
            )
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
        if spec.has_control:
            return TaskResult(trained.delta, metrics, np.frombuffer(trained.state or local.state or b"", "<f4"))
        if trained.state is not None:
            write_atomically(self.run.folder / f"state.{task.round}", trained.state)
        for path in self._states_until(min(task.round - 1, self._scored))[:-1]:
            path.unlink()
        return TaskResult(trained.delta, metrics)

    def evaluate(self, number: int, model: Ref, check: Callable[[], None]) -> Measured:
        """Measure the model of a round, and one that the site has trained alone for as many rounds."""
        event = UserEvaluated(run=self.run.started.run, round=number, user=self.run.site, model=model.sha256)
        self._scored = number
        state = states[-1].read_bytes() if (states := self._states_until(number)) else None
        sums = self.learner.evaluate(self.parameters(model), replace(self._own_task(number, check), state=state))
        if not isinstance(sums, UserSums):
            return Measured(SiteEvaluation(event=event.model_copy(update={"problem": sums})))
        score, alone = self._score(sums), self._alone(number, check) if number and self._trains_alone else None
        examples = sum(part.examples for part in sums.parts)
        if self._setup.keeps_scores or examples < 2 * self._setup.min_count:
            event = event.model_copy(update={"problem": "kept" if self._setup.keeps_scores else "too_few"})
            return Measured(SiteEvaluation(event=event), score, alone)
        event = event.model_copy(update={"examples": examples, "score": score, "alone": alone})
        return Measured(SiteEvaluation(event=event, sums=sums), score, alone)

    def _score(self, sums: UserSums) -> Score:
        return score_of_sums(self.run.started.config, self.run.dataset.classes, sums)

    def _own_task(self, number: int, check: Callable[[], None]) -> LocalTask:
        """Return a task with the seed and the settings of a round, but without the methods that need other sites."""
        started, since = self.run.started, round_since_origin(self.run.started, number)
        spec = round_spec(started, number, started.base_model, learning_rate_of(started.config, max(1, since)))
        spec = spec.model_copy(update={"has_control": False, "proximal": 0.0})
        return LocalTask(spec, derived_seed(started.config.seed, self.run.site, since), check)

    def _alone(self, number: int, check: Callable[[], None]) -> Score | None:
        path, done, state = self.run.folder / "alone.npz", 0, b""
        if path.exists():
            with np.load(path) as saved:
                done, parameters, state = int(saved["round"]), saved["parameters"], saved["state"].tobytes()
        else:
            parameters = self.parameters(self.run.started.base_model)
        try:
            for missing in range(done + 1, number + 1):
                trained = self.learner.train(parameters, replace(self._own_task(missing, check), state=state or None))
                parameters, state = np.asarray(parameters + trained.delta), trained.state or state
                with replacing(path) as file:
                    np.savez(file, round=missing, parameters=parameters, state=np.frombuffer(state, np.uint8))
            sums = self.learner.evaluate(parameters, replace(self._own_task(number, check), state=state or None))
        except SiteProblemError as error:
            log.warning("the site stops training alone, and goes on with the others: %s", error.message)
            self._trains_alone = False
            return None
        return self._score(sums) if isinstance(sums, UserSums) else None
