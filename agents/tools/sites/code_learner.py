"""Train and evaluate with a site's own code, in child processes that start again when they are needed.

The model that the site trains alone has a process and a working folder of its own, because code can keep its state in
global variables or in files.
"""

from __future__ import annotations

import contextlib
import hashlib
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import numpy as np

from fedbus.agents.core.learning.task_type import DecodedDataset
from fedbus.agents.core.schemas.real_users import Problem, UserSums
from fedbus.agents.runtime.own_code.metrics import MetricReader
from fedbus.agents.runtime.own_code.process import TIME_LIMIT_S, CodeProcess
from fedbus.agents.runtime.own_code.results import layout_of, update_in
from fedbus.agents.runtime.own_code.source import OwnCodeError, Source
from fedbus.agents.tools.sites.learner import (
    LocalTask,
    SiteLearner,
    SiteProblemError,
    SiteRun,
    SiteSetup,
    Trained,
    Vector,
)
from fedbus.agents.tools.sites.seed_secret import seeds_for
from fedbus.agents.tools.sites.split_history import read_split

Check = Callable[[], None]
Sizes = tuple[int | None, int | None]


@contextlib.contextmanager
def as_site_problem() -> Iterator[None]:
    """Turn an error of the code into a problem of the site."""
    try:
        yield
    except OwnCodeError as error:
        raise SiteProblemError(error.problem, error.message, hint=error.hint) from None


def check_options(setup: SiteSetup, process: CodeProcess) -> None:
    """Refuse the options that would have no effect on code that reads the data itself."""
    if setup.without:
        raise OwnCodeError("--without has no effect, because your code reads the data", hint="drop the columns there")
    if setup.mapping:
        raise OwnCodeError("--map has no effect, because your code reads the data", hint="change the names there")
    if setup.held_out and not process.call("describe")["reads_held_out"]:
        raise OwnCodeError(
            "--held-out has no effect, because your code reads the data and does not ask for it",
            hint='define load(path, held_out), or read context.node_config["held-out-path"] in a Flower app',
        )


class SiteCodeLearner:
    """A ``SiteLearner`` that calls the site's code.

    Args:
        examples: the training examples and the held-out ones, unless the code reads the data.
        graph: evaluates in place of the code.
    """

    def __init__(
        self,
        setup: SiteSetup,
        run: SiteRun,
        source: Source,
        examples: tuple[DecodedDataset, DecodedDataset] | None = None,
        graph: SiteLearner | None = None,
    ) -> None:
        self._setup = setup
        self._run = run
        self._source = source
        self._examples = examples
        self._graph = graph
        self._metrics = MetricReader(source)
        self._calling = threading.Lock()
        self._is_closed = False
        with as_site_problem():
            process, self.sizes = self._start(run.check, is_alone=False)
        self._processes = {False: process}
        """The processes by ``LocalTask.is_alone``."""

    def _start(self, check: Check, *, is_alone: bool) -> tuple[CodeProcess, Sizes]:
        """Return a process that has imported the code and holds the examples, and their numbers."""
        run = self._run
        config = run.started.config
        with contextlib.ExitStack() as on_error:
            process = on_error.enter_context(contextlib.closing(CodeProcess(self._source, self._setup.python)))
            if is_alone:
                folder = run.folder.absolute() / "alone"
                folder.mkdir(exist_ok=True)
                process.call("confine", check, folder=str(folder))
            process.import_code(
                check,
                site=run.site,
                sites=sorted(config.sites),
                params=config.params,
                **self._seeds(config.seed, "import"),
                **layout_of(run.manifest.trainable),
            )
            sizes = self._load(process, check)["sizes"]
            if sizes[0] == 0:
                raise OwnCodeError(f"load found no training examples in {self._setup.data}", problem="unfit_data")
            on_error.pop_all()
        return process, tuple(sizes)

    def _load(self, process: CodeProcess, check: Check) -> dict[str, Any]:
        setup = self._setup
        if self._examples is not None:
            training, held_out = self._examples
            labels = [_labels_of(training), _labels_of(held_out)]
            return process.call("take", check, training=training.examples, held_out=held_out.examples, labels=labels)
        check_options(setup, process)
        # Earlier versions had no secret. With one, a random split would change in a run that began with them.
        began_without_secret = read_split(self._run).by_position
        secret = b"" if began_without_secret else setup.secret
        return process.call(
            "load",
            check,
            data=str(setup.data.absolute()),
            held_out=setup.held_out and str(setup.held_out.absolute()),
            node_config=dict(setup.node_config),
            # This seed is the same in all runs, so that a random split holds out the same examples after `--from`.
            **seeds_for(secret, 0, "load"),
        )

    def _seeds(self, seed: int, *facts: object) -> dict[str, Any]:
        """Return the seeds of a call. The name of the run's folder differs even between runs of the same name."""
        run = self._run
        return seeds_for(self._setup.secret, seed, run.site, run.folder.name, run.started.model_dump_json(), *facts)

    def _call(self, name: str, check: Check, *, is_alone: bool = False, **request: Any) -> dict[str, Any]:
        def watch() -> None:
            check()
            self._run.check()
            if self._is_closed:
                raise SiteProblemError("failed", "the site has left the run")

        with self._calling, as_site_problem():
            watch()
            return self._living_process(watch, is_alone=is_alone).call(name, watch, **request)

    def _living_process(self, check: Check, *, is_alone: bool) -> CodeProcess:
        if process := self._processes.get(is_alone):
            if process.is_alive:
                return process
            process.close()
        process, sizes = self._start(check, is_alone=is_alone)
        self._processes[is_alone] = process
        if sizes != self.sizes:
            process.close()
            raise SiteProblemError("unfit_data", "the data have changed", hint="start the site again")
        return process

    def _do(self, name: str, parameters: Vector, task: LocalTask) -> dict[str, Any]:
        # The spec names the model, the control variate, the round and its settings.
        facts = name, task.is_alone, task.spec.model_dump_json(), hashlib.sha256(task.state or b"").hexdigest()
        return self._call(
            name,
            task.check,
            is_alone=task.is_alone,
            limit_s=task.spec.time_limit_s or TIME_LIMIT_S,
            parameters=parameters,
            round=task.spec.round,
            learning_rate=task.spec.learning_rate,
            state=np.frombuffer(task.state, np.uint8) if task.state else None,
            control=task.control,
            has_control=task.spec.has_control,
            **self._seeds(task.seed, *facts, self.sizes),
        )

    def train(self, parameters: Vector, task: LocalTask) -> Trained:
        """Train on all training examples."""
        reply = self._do("train", parameters, task)
        with as_site_problem():
            delta, state = update_in(reply, parameters, self._run.manifest.trainable, has_control=task.spec.has_control)
        examples = self.sizes[0] or reply["examples"]
        return Trained(delta, examples, state, self._metrics.of_training(reply, examples))

    def evaluate(self, parameters: Vector, task: LocalTask) -> UserSums | Problem:
        """Return the code's means without those that are undefined, or else the graph's results."""
        if "evaluate" not in self._source.functions:
            return self._graph.evaluate(parameters, task) if self._graph else "no_evaluate"
        if self.sizes[1] == 0:
            return "too_few"
        reply = self._do("evaluate", parameters, task)
        if not reply.get("metrics"):
            return "no_evaluate"
        examples = self.sizes[1] or reply["examples"]
        if examples < 1:
            return "too_few"
        with as_site_problem():
            return self._metrics.of_evaluation(reply, examples) or "not_finite"

    def save(self, parameters: Vector, folder: Path) -> None:
        """Call the code's ``save``, if it has one."""
        if "save" in self._source.functions:
            seeds = self._seeds(0, "save", folder.name)
            self._call("save", self._run.check, parameters=parameters, folder=str(folder.absolute()), **seeds)

    def close(self) -> None:
        """End the child processes, also during a call of another thread."""
        self._is_closed = True
        with self._calling:
            for process in self._processes.values():
                process.close()
        if self._graph:
            self._graph.close()


def _labels_of(part: DecodedDataset) -> list[int | None]:
    return [None] * len(part.examples) if part.labels is None else list(part.labels.tolist())
