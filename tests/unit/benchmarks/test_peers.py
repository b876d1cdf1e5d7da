from __future__ import annotations

import json
import subprocess
import sys
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import numpy as np
import pytest

from benchmarks.peers.federation import Federated
from benchmarks.peers.ours import rounds_of
from benchmarks.peers.runner import Usage
from benchmarks.peers.sites import TOLERANCE, Learned
from benchmarks.peers.table import Result, disagreement, ratios, result_of
from benchmarks.peers.task import Rounds, Task
from benchmarks.peers.workloads import WORKLOADS, cohort, prepare
from fedbus.agents.core.rounds.plan import RunState
from fedbus.agents.core.schemas.events import ModelEvaluated, ModelPublished, Payload, RoundStarted
from fedbus.agents.core.schemas.results import Score
from tests.conftest import wait_for
from tests.support.builders import config, ref_of, run_started

ONE = Result(
    first_round_s=4,
    later_round_s=2,
    command_s=20,
    cpu_s=30,
    peak_bytes=2**30,
    others_cores=0,
    base_accuracy=0.5,
    accuracy=0.7,
)
BUSY = "import time; end = time.process_time() + 0.4\nwhile time.process_time() < end: pass"


def measured(*command: str, deadline_s: float = 60) -> Usage:
    """What the runner says of a command, from a process of its own as always."""
    argv = [sys.executable, "-m", "benchmarks.peers.runner", "/dev/stdout", str(deadline_s), "--", *command]
    done = subprocess.run(argv, capture_output=True, text=True, check=False)
    usage = Usage(**json.loads(done.stdout))
    assert done.returncode == (usage.status if usage.status >= 0 else 128 - usage.status)
    return usage


def test_a_command_is_charged_for_what_it_leaves_behind() -> None:
    leaves = f"import subprocess, sys; subprocess.Popen([sys.executable, '-c', {BUSY!r}], start_new_session=True)"
    usage = measured(sys.executable, "-c", leaves)
    assert usage.status == 0
    assert usage.cpu_s >= 0.4


def test_memory_of_all_processes_counts_at_once() -> None:
    holds = "block = bytearray(b'1') * 80_000_000; input()"
    tree = (
        "import subprocess, sys, time\n"
        f"both = [subprocess.Popen([sys.executable, '-c', {holds!r}], stdin=subprocess.PIPE) for _ in range(2)]\n"
        f"{BUSY}\ntime.sleep(1)\n"
        "for one in both: one.communicate(b'.')"
    )
    assert measured(sys.executable, "-c", tree).peak_bytes > 160_000_000


def test_a_command_past_its_deadline_is_killed_with_its_children() -> None:
    waits = "import subprocess; subprocess.run(['sleep', '600'])"
    usage = measured(sys.executable, "-c", waits, deadline_s=0.5)
    assert usage.status == -9


def test_figures_are_medians_and_the_first_round_stands_apart() -> None:
    usage = Usage(status=0, wall_s=20, cpu_s=30, peak_bytes=2**30, others_cores=0)
    runs = [
        (replace(usage, wall_s=wall), Rounds(seconds=[9, 1, 3, 2], accuracies=[0.5, 0.6, 0.7, 0.8, 0.9]))
        for wall in (10, 20, 90)
    ]
    found = result_of(runs)
    assert (found.command_s, found.first_round_s, found.later_round_s) == (20, 9, 2)
    assert (found.base_accuracy, found.accuracy) == (0.5, 0.9)


def test_a_ratio_is_fedbus_over_the_peer() -> None:
    found = ratios({"fedbus": ONE, "other": replace(ONE, command_s=40, cpu_s=15)})
    assert found["other"]["command_s"] == 0.5
    assert found["other"]["cpu_s"] == 2
    assert ratios({"other": ONE}) == {}


def test_who_learned_something_else_is_named() -> None:
    assert disagreement({"fedbus": ONE, "other": replace(ONE, accuracy=0.71)}, 0.01) == ""
    assert "other 71.10%" in disagreement({"fedbus": ONE, "other": replace(ONE, accuracy=0.711)}, 0.01)
    assert "before the first round" in disagreement({"fedbus": ONE, "other": replace(ONE, base_accuracy=0.6)}, 0.01)


def test_later_rounds_at_sites_last_from_the_first_model_to_the_last_scores() -> None:
    assert Federated(times=[100, 104, 109, 110], losses=[3, 2, 1]).later_round_s == 5


def test_sites_that_end_with_another_model_or_skip_an_evaluation_are_noticed() -> None:
    first = Learned(np.float32([0.5, 0.25]), [0.2, 0.1])
    assert first.distance(first._replace(model=first.model + 1e-7)) < TOLERANCE
    for change in (
        {"model": first.model + 1e-4},
        {"model": first.model * np.nan},
        {"losses": [0.2]},
        {"losses": [0.2, 0]},
    ):
        assert first.distance(first._replace(**change)) > TOLERANCE


@pytest.mark.large
def test_peers_begin_with_the_same_model_and_learn(tmp_path: Path) -> None:
    prepare(WORKLOADS["default"].lasting(2), tmp_path)
    task = Task(tmp_path)
    client = task.client()
    assert client.accuracy(task.initial) == 0.6985
    trained = np.mean([client.train(task.initial, 1, place) for place in range(30)], axis=0, dtype=np.float32)
    assert client.accuracy(trained) > 0.72


def test_peers_train_the_users_that_the_dispatcher_picks() -> None:
    users = tuple(f"user-{number:03d}" for number in range(50))
    settings = config(users=50).model_copy(update={"fraction": 0.1})
    state = RunState(run_started(settings))
    state.users = users
    for number in (1, 2, 3):
        assert tuple(users[one] for one in cohort(settings, number)) == state.picked(number)


def test_rounds_of_fedbus_last_from_model_to_model_and_the_last_until_all_have_scores() -> None:
    start = datetime(2026, 1, 1, tzinfo=UTC)

    def evaluated(number: int, accuracy: float) -> Payload:
        base, updated = (Score(accuracy=one, loss=1.0) for one in (0.5, accuracy))
        digest = ref_of(b"").sha256
        return ModelEvaluated(
            run="r", round=number, model=digest, images=1, base=base, updated=updated, details=ref_of(b"")
        )

    def published(number: int) -> Payload:
        model = ref_of(b"")
        return ModelPublished(
            run="r",
            round=number,
            model=model,
            parent=model,
            inputs_digest=model.sha256,
            strategy="s",
            updates=1,
            examples=1,
        )

    said = [
        (1, RoundStarted(run="r", round=1)),
        (2, evaluated(0, 0.5)),
        (6, published(1)),
        (6, RoundStarted(run="r", round=2)),
        (7, evaluated(1, 0.6)),
        (8, published(2)),
        (10, evaluated(2, 0.7)),
    ]
    found = rounds_of((start + timedelta(seconds=second), event) for second, event in said)
    assert found == Rounds(seconds=[5, 4], accuracies=[0.5, 0.6, 0.7])


async def test_who_stops_the_runner_stops_all_that_it_started() -> None:
    leaves = "import subprocess as s; print(s.Popen(['sleep', '600'], start_new_session=True).pid, flush=True); input()"
    argv = [sys.executable, "-m", "benchmarks.peers.runner", "/dev/null", "60", "--", sys.executable, "-c", leaves]
    with subprocess.Popen(  # noqa: ASYNC220
        argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL
    ) as runner:
        assert runner.stdout is not None
        left = int(runner.stdout.readline())
        runner.terminate()
    await wait_for(lambda: not Path(f"/proc/{left}").exists())
