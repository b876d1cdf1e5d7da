"""Train and evaluate with a site's own code, in a child process that starts again when it is needed."""

from __future__ import annotations

import contextlib
import logging
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import numpy as np

from fedbus.agents.core.learning.task_type import DecodedDataset
from fedbus.agents.core.schemas.real_users import Problem, UserSums
from fedbus.agents.runtime.own_code.process import TIME_LIMIT_S, CodeProcess
from fedbus.agents.runtime.own_code.results import finite_means, layout_of, sums_of, update_in
from fedbus.agents.runtime.own_code.source import OwnCodeError, Source
from fedbus.agents.tools.sites.learner import Learner, LocalTask, SiteProblemError, SiteRun, SiteSetup, Trained, Vector

log = logging.getLogger(__name__)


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
    if setup.held_out and not process.call("describe")["reads_held_out"]:
        raise OwnCodeError(
            "--held-out has no effect, because your code reads the data and does not ask for it",
            hint='define load(path, held_out), or read context.node_config["held-out-path"] in a Flower app',
        )


class CodeLearner:
    """A ``Learner`` that calls the site's code.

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
        graph: Learner | None = None,
    ) -> None:
        self._setup, self._run, self._source, self._examples, self._graph = setup, run, source, examples, graph
        self._calling, self._is_closed = threading.Lock(), False
        self._undefined: set[str] = set()
        with as_site_problem():
            self._process, self.sizes = self._start(run.check)

    def _start(self, check: Callable[[], None]) -> tuple[CodeProcess, tuple[int | None, int | None]]:
        setup, config, tensors = self._setup, self._run.started.config, self._run.manifest.trainable
        with contextlib.ExitStack() as on_error:
            process = on_error.enter_context(contextlib.closing(CodeProcess(self._source, setup.python)))
            process.import_code(
                check,
                seed=config.seed,
                site=self._run.site,
                sites=sorted(config.sites),
                params=config.params,
                **layout_of(tensors),
            )
            if (parts := self._examples) is None:
                check_options(setup, process)
                held_out = setup.held_out and str(setup.held_out.absolute())
                reply = process.call("load", check, data=str(setup.data.absolute()), held_out=held_out)
            else:
                labels = [[None] * len(examples) if known is None else known.tolist() for examples, known in parts]
                reply = process.call(
                    "take", check, training=parts[0].examples, held_out=parts[1].examples, labels=labels
                )
            if reply["sizes"][0] == 0:
                raise OwnCodeError(f"load found no training examples in {setup.data}", problem="unfit_data")
            on_error.pop_all()
        return process, tuple(reply["sizes"])

    def _call(self, name: str, check: Callable[[], None], **request: Any) -> dict[str, Any]:
        def watch() -> None:
            check()
            self._run.check()
            if self._is_closed:
                raise SiteProblemError("failed", "the site has left the run")

        with self._calling, as_site_problem():
            watch()
            if not self._process.is_alive:
                self._process.close()
                self._process, sizes = self._start(watch)
                if sizes != self.sizes:
                    raise SiteProblemError("unfit_data", "the data have changed", hint="start the site again")
            return self._process.call(name, watch, **request)

    def _do(self, name: str, parameters: Vector, task: LocalTask) -> dict[str, Any]:
        return self._call(
            name,
            task.check,
            limit_s=task.spec.time_limit_s or TIME_LIMIT_S,
            parameters=parameters,
            round=task.spec.round,
            seed=task.seed,
            learning_rate=task.spec.learning_rate,
            state=np.frombuffer(task.state, np.uint8) if task.state else None,
            control=task.control,
            has_control=task.spec.has_control,
        )

    def train(self, parameters: Vector, task: LocalTask) -> Trained:
        """Train on all training examples."""
        reply = self._do("train", parameters, task)
        with as_site_problem():
            delta, state = update_in(reply, parameters, self._run.manifest.trainable, has_control=task.spec.has_control)
        return Trained(delta, self.sizes[0] or reply["examples"], state)

    def evaluate(self, parameters: Vector, task: LocalTask) -> UserSums | Problem:
        """Return the code's means without those that are undefined, or else the graph's results."""
        if "evaluate" not in self._source.functions:
            return self._graph.evaluate(parameters, task) if self._graph else "no_evaluate"
        if self.sizes[1] == 0:
            return "too_few"
        if not (reply := self._do("evaluate", parameters, task)).get("means"):
            return "no_evaluate"
        if (examples := self.sizes[1] or reply["examples"]) < 1:
            return "too_few"
        means = finite_means(reply)
        for name in sorted(reply["means"].keys() - means.keys() - self._undefined):
            log.warning("%s: scores leave out %s while it is not a finite number", self._run.started.run, name)
            self._undefined.add(name)
        with as_site_problem():
            return sums_of(means, examples) if means else "not_finite"

    def save(self, parameters: Vector, folder: Path) -> None:
        """Call the code's ``save``, if it has one."""
        if "save" in self._source.functions:
            self._call("save", self._run.check, parameters=parameters, folder=str(folder.absolute()))

    def close(self) -> None:
        """End the child process, also during a call of another thread."""
        self._is_closed = True
        with self._calling:
            self._process.close()
        if self._graph:
            self._graph.close()
