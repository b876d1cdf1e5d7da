"""Simulate those runs of an experiment that have no recording yet, several at a time."""

from __future__ import annotations

import contextlib
import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence

from fedbus.agents.runtime.cache_checks import report_damage
from fedbus.agents.runtime.machine import available_cores
from fedbus.experiments.experiment_run import ExperimentRun
from fedbus.experiments.running.cluster_runner import ClusterRunner
from fedbus.experiments.running.local_runner import LocalRunner
from fedbus.experiments.running.progress import RunAdvanced, RunBegan, RunDone, RunElsewhere, RunProgress
from fedbus.experiments.running.recordings import Claims, RunRecordings
from fedbus.experiments.running.runner import Ended, Runner
from fedbus.simulation.cluster.connection import connect
from fedbus.simulation.simulate import check_workers


def simulate_runs(
    runs: Sequence[ExperimentRun],
    recordings: RunRecordings,
    workers: int | None = None,
    *,
    stop: Callable[[], bool] = lambda: False,
    cluster: object = None,
) -> Iterator[RunProgress]:
    """Simulate the runs that have no recording yet, and yield each step.

    Runs with the same digest are simulated once, also by experiments that use the folder at the same time. If the
    caller stops early, the runs that have ended keep their recordings, and the others are ended.

    Args:
        workers: the largest number of processes that train at the same time. Default: one for each core.
        stop: returns whether to stop early. It is called several times a second.
        cluster: the Dask cluster that simulates in place of this machine, as ``connect`` takes it.

    Raises:
        SimulationRefusedError: ``workers`` is not a whole number from 1.
        ClusterError: the cluster cannot be used.
    """
    check_workers(workers)
    waiting = deque[ExperimentRun]()
    by_digest: dict[str, ExperimentRun] = {}
    for run in runs:
        by_digest.setdefault(run.digest, run)
    for run in by_digest.values():
        if stop():
            return
        if scores := recordings.scores(run):
            yield RunDone(run, scores)
        else:
            if damaged := recordings.find(run):
                report_damage(damaged)
            waiting.append(run)
    if not waiting:
        return
    has_reported_sharing = False
    began: dict[str, float] = {}
    """When each run in progress began, by digest."""
    with Claims(recordings.folder) as claims, contextlib.ExitStack() as stack:
        if cluster:
            runner: Runner = ClusterRunner(stack.enter_context(connect(cluster, workers)))
        else:
            runner = stack.enter_context(LocalRunner(workers or available_cores()))
        while (waiting or began) and not stop():
            claimed_elsewhere = []
            while waiting:
                share = runner.share(len(waiting))
                if not share:
                    break
                run = waiting.popleft()
                if not claims.take(run):
                    # It is tried again, because the other experiment can fail or be stopped.
                    claimed_elsewhere.append(run)
                    continue
                # Another experiment may have finished the run in the meantime. ``add`` looks for its recording again.
                recordings.add(run)
                if scores := recordings.scores(run):
                    claims.release(run)
                    yield RunDone(run, scores)
                else:
                    runner.start(run, recordings.path_of(run), share)
                    began[run.digest] = time.monotonic()
                    yield RunBegan(run)
            if claimed_elsewhere and not has_reported_sharing:
                has_reported_sharing = True
                yield RunElsewhere(claimed_elsewhere[0])
            waiting.extend(claimed_elsewhere)
            for run, step in runner.steps():
                if isinstance(step, Ended):
                    done = _done(run, recordings, step.problem, time.monotonic() - began.pop(run.digest))
                    claims.release(run)
                    yield done
                elif run.digest in began:
                    yield RunAdvanced(run, step.round, step.score)


def _done(run: ExperimentRun, recordings: RunRecordings, problem: str, seconds: float) -> RunDone:
    """Return the outcome of a run that has ended. If ``problem`` is empty, read the scores from its new recording."""
    scores = None
    if not problem:
        recordings.add(run)
        scores = recordings.scores(run)
        if scores is None:
            problem = "its recording cannot be read"
    return RunDone(run, scores, problem, seconds)
