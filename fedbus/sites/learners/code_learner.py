"""Train and evaluate with a site's own code (``--code``), in child processes that start again after a failure.

The model alone has a process and a working folder of its own, because code can keep its state in global variables or in
files.
"""

from __future__ import annotations

import contextlib
import hashlib
import threading
from pathlib import Path

from fedbus.agents.core.learning.task_type import DecodedDataset
from fedbus.agents.core.schemas.real_users import Problem, UserSums
from fedbus.own_code.child.messages import (
    Call,
    Confine,
    Describe,
    Evaluate,
    Load,
    Loaded,
    ResultT,
    RunFacts,
    Save,
    Seeds,
    Take,
    TaskCall,
    Train,
)
from fedbus.own_code.metrics import MetricReader
from fedbus.own_code.process import TIME_LIMIT_S, Check, CodeProcess
from fedbus.own_code.results import layout_of, state_as_array, update_in
from fedbus.own_code.source import OwnCodeError, Source
from fedbus.sites.examples.split_history import read_split
from fedbus.sites.learner import (
    LocalTask,
    SiteLearner,
    SiteProblemError,
    SiteRun,
    SiteSetup,
    Trained,
    Vector,
    mapped_vector,
)
from fedbus.sites.learners.seed_secret import seeds_for
from fedbus.sites.problems import as_site_problem


def check_options(setup: SiteSetup, process: CodeProcess) -> None:
    """Refuse the options that would have no effect on code that reads the data itself."""
    if setup.without:
        raise OwnCodeError("--without has no effect, because your code reads the data", hint="drop the columns there")
    if setup.mapping:
        raise OwnCodeError("--map has no effect, because your code reads the data", hint="change the names there")
    if setup.held_out and not process.call(Describe()).reads_held_out:
        raise OwnCodeError(
            "--held-out has no effect, because your code reads the data and does not ask for it",
            hint='define load(path, held_out), or read context.node_config["held-out-path"] in a Flower app',
        )


class SiteCodeLearner(SiteLearner[Vector]):
    """A learner that calls the site's code.

    Args:
        examples: the training examples and the held-out ones, unless the code reads the data.
        graph: the learner of the run's ONNX model. It evaluates if the code has no ``evaluate``.
    """

    read = staticmethod(mapped_vector)

    def __init__(
        self,
        setup: SiteSetup,
        run: SiteRun,
        source: Source,
        examples: tuple[DecodedDataset, DecodedDataset] | None = None,
        graph: SiteLearner[Vector] | None = None,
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
            process, self._loaded = self._start(run.check, is_alone=False)
        # A Flower app reports its numbers of examples only with its results.
        self.sizes = self._loaded.training, self._loaded.held_out
        self._processes = {False: process}
        """The process of the shared model under False, and that of the model alone under True (``is_alone``)."""

    def _start(self, check: Check, *, is_alone: bool) -> tuple[CodeProcess, Loaded]:
        """Return a process that has imported the code and holds the examples, and their numbers."""
        run = self._run
        config = run.started.config
        with contextlib.ExitStack() as on_error:
            process = on_error.enter_context(contextlib.closing(CodeProcess(self._source, self._setup.python)))
            if is_alone:
                folder = run.folder.absolute() / "alone"
                folder.mkdir(exist_ok=True)
                process.call(Confine(str(folder)), check)
            facts = RunFacts(run.site, sorted(config.sites), config.params, layout_of(run.manifest.trainable))
            process.import_code(facts, self._seeds(config.seed, "import"), check)
            loaded = self._load(process, check)
            if loaded.training == 0:
                raise OwnCodeError(f"load found no training examples in {self._setup.data}", problem="unfit_data")
            on_error.pop_all()
        return process, loaded

    def _load(self, process: CodeProcess, check: Check) -> Loaded:
        """Send the examples that fedbus has read, or else let the code read the data."""
        setup = self._setup
        if self._examples is not None:
            training, held_out = self._examples
            take = Take(training.examples, _labels_of(training), held_out.examples, _labels_of(held_out))
            return process.call(take, check)
        check_options(setup, process)
        # A run that an earlier version began without a secret is marked by ``by_position`` in its stored split. It goes
        # on without a secret, because another seed would change which examples the code holds out.
        began_without_secret = read_split(self._run).by_position
        secret = b"" if began_without_secret else setup.secret
        load = Load(
            # The public seed is 0 in all runs. So a run that continues another one (`--from`) holds out the same
            # examples, even if the code splits them at random.
            seeds=seeds_for(secret, 0, "load"),
            data=str(setup.data.absolute()),
            held_out=str(setup.held_out.absolute()) if setup.held_out else None,
            node_config=dict(setup.node_config),
        )
        return process.call(load, check)

    def _seeds(self, seed: int, *facts: object) -> Seeds:
        """Derive the seeds of a call from the secret, the public ``seed``, the run, and the call's other inputs.

        So the coordinator cannot get the same random numbers for two different inputs, which would let it cancel any
        noise that the code adds. The name of the run's folder differs even between runs of the same name.
        """
        run = self._run
        return seeds_for(self._setup.secret, seed, run.site, run.folder.name, run.started.model_dump_json(), *facts)

    def _call(
        self, call: Call[ResultT], check: Check, *, is_alone: bool = False, limit_s: float = TIME_LIMIT_S
    ) -> ResultT:
        """Send one call at a time to a child process. Give up if the task or the run ends, or the learner is closed."""

        def watch() -> None:
            check()
            self._run.check()
            if self._is_closed:
                raise SiteProblemError("failed", "the site has left the run")

        with self._calling, as_site_problem():
            watch()
            return self._living_process(watch, is_alone=is_alone).call(call, watch, limit_s)

    def _living_process(self, check: Check, *, is_alone: bool) -> CodeProcess:
        """Return the child process, and start it if needed. A new one must find as many examples as the first did."""
        if process := self._processes.get(is_alone):
            if process.is_alive:
                return process
            process.close()
        process, loaded = self._start(check, is_alone=is_alone)
        self._processes[is_alone] = process
        if loaded != self._loaded:
            process.close()
            raise SiteProblemError("unfit_data", "the data have changed", hint="start the site again")
        return process

    def _run_task(self, call_type: type[TaskCall[ResultT]], parameters: Vector, task: LocalTask) -> ResultT:
        """Send ``Train`` or ``Evaluate``, with seeds that depend on all that the coordinator has chosen for it."""
        state_digest = hashlib.sha256(task.state or b"").hexdigest()
        # The spec names the model, the control variate, the round and its settings.
        facts = (call_type.name, task.is_alone, task.spec.model_dump_json(), state_digest, self.sizes)
        call = call_type(
            seeds=self._seeds(task.seed, *facts),
            parameters=parameters,
            round=task.spec.round,
            learning_rate=task.spec.learning_rate,
            state=state_as_array(task.state),
            control=task.control,
            has_control=task.spec.has_control,
        )
        return self._call(call, task.check, is_alone=task.is_alone, limit_s=task.spec.time_limit_s or TIME_LIMIT_S)

    def train(self, parameters: Vector, task: LocalTask) -> Trained:
        """Train on all training examples."""
        trained = self._run_task(Train, parameters, task)
        tensors = self._run.manifest.trainable
        with as_site_problem():
            delta, state = update_in(trained, parameters, tensors, has_control=task.spec.has_control)
        # If loading gave no count, as in a Flower app, use the one that came with the result.
        examples = self._loaded.training or trained.measured.examples
        return Trained(delta, examples, state, self._metrics.of_training(trained.measured, examples))

    def evaluate(self, parameters: Vector, task: LocalTask) -> UserSums | Problem:
        """Return the scores on the held-out examples, or a code that says why there are none.

        The scores are the code's metrics, without undefined ones. Code without ``evaluate`` leaves this to the graph.
        """
        if "evaluate" not in self._source.functions:
            return self._graph.evaluate(parameters, task) if self._graph else "no_evaluate"
        if self._loaded.held_out == 0:
            return "too_few"
        measured = self._run_task(Evaluate, parameters, task)
        if not measured.metrics:
            return "no_evaluate"
        examples = self._loaded.held_out or measured.examples
        if examples < 1:
            return "too_few"
        with as_site_problem():
            return self._metrics.of_evaluation(measured, examples) or "not_finite"

    def save(self, parameters: Vector, folder: Path) -> None:
        """Call the code's ``save``, if it has one."""
        if "save" in self._source.functions:
            seeds = self._seeds(0, "save", folder.name)
            self._call(Save(seeds, parameters, str(folder.absolute())), self._run.check)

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
