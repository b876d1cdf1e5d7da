"""Training functions in worker processes, whatever threads and processes they use."""

from __future__ import annotations

import multiprocessing
import os
import pickle
import signal
import subprocess
import sys
import threading
from pathlib import Path

import numpy as np
import pytest

from fedbus.agents.core.schemas.events import UpdateSubmitted
from fedbus.preparing.code_settings import TrainingFunctionError
from fedbus.simulation.workers.pickling import copy_of
from fedbus.simulation.workers.processes import WorkerFailedError
from tests.unit.simulation.test_simulate import events_of, shifted, simulated, small

SCRIPT = """
import os, sys, warnings
import fedbus, settings, torch
from fedbus.simulation.workers import elastic

elastic.ALONE_S = elastic.FRESH_AFTER_S = 0
warnings.simplefilter("ignore")
settings.FACTOR = 0.5
x = torch.ones(512, 512)

def train(parameters, task):
    torch.set_num_threads(2)
    (batch,) = torch.utils.data.DataLoader(range(4), batch_size=4, num_workers=1)
    assert (x @ x)[0, 0] == 512 and batch.sum() == 6
    print(os.getpid(), settings.factor(), flush=True)
    return parameters

# Python imports the script again for the DataLoader's process.
if __name__ == "__main__":
    print(os.getpid(), 0.5, flush=True)
    fedbus.simulate(users=3, examples_per_user=2, rounds=1, train=train, workers=2)
"""


@pytest.fixture(autouse=True)
def workers_at_once(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("fedbus.simulation.workers.elastic.ALONE_S", 0.0)
    monkeypatch.setattr("fedbus.simulation.workers.elastic.FRESH_AFTER_S", 0.0)


def warnings_in(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [record.message for record in caplog.records if record.levelname == "WARNING"]


@pytest.mark.large
@pytest.mark.full
def test_a_plain_script_trains_with_openmp_a_data_loader_and_its_own_changed_module(tmp_path: Path):
    (tmp_path / "settings.py").write_text("FACTOR = 1\ndef factor():\n    return FACTOR\n")
    (tmp_path / "script.py").write_text(SCRIPT)
    done = subprocess.run([sys.executable, "script.py"], cwd=tmp_path, capture_output=True, text=True, timeout=100)
    assert (done.returncode, done.stderr) == (0, "")
    processes, factors = zip(*map(str.split, done.stdout.splitlines()), strict=True)
    assert factors == ("0.5",) * 4
    assert len(set(processes)) > 1


def test_a_library_of_cffi_among_the_modules_does_not_prevent_a_copy():
    from cryptography.hazmat.bindings._rust import _openssl

    assert any(module is _openssl.lib for module in list(sys.modules.values()))
    assert pickle.loads(copy_of(lambda: 3))() == 3


def test_a_function_that_cannot_be_copied_trains_in_this_process(caplog: pytest.LogCaptureFixture):
    lock = threading.Lock()

    def locked(parameters, task):
        with lock:
            return shifted(parameters, task)

    assert simulated(small(), train=locked, workers=2).finished == simulated(small(), train=shifted).finished
    (warning,) = warnings_in(caplog)
    assert "as with workers=1" in warning
    assert "cannot pickle '_thread.lock'" in warning


def test_a_function_that_fails_only_in_workers_trains_in_this_process(caplog: pytest.LogCaptureFixture):
    simulation = os.getpid()

    def needs_this_process(parameters, task):
        assert os.getpid() == simulation, "no licence here"
        return shifted(parameters, task)

    run = simulated(small(), train=needs_this_process, workers=2)
    assert run.finished == simulated(small(), train=shifted).finished
    (warning,) = warnings_in(caplog)
    assert "no licence here" in warning


def test_a_mistake_in_a_worker_is_raised_with_its_cause():
    def fails(parameters, task):
        if task.user != "user-000":
            raise ZeroDivisionError("my mistake")
        return parameters

    with pytest.raises(TrainingFunctionError, match=r"user-001.*ZeroDivisionError: my mistake") as raised:
        simulated(small(), train=fails, workers=2)
    assert isinstance(raised.value.__cause__, ZeroDivisionError)


def test_a_killed_worker_is_explained_although_its_child_keeps_the_connection_open():
    simulation = os.getpid()

    def exhausts_memory(parameters, task):
        if os.getpid() != simulation:
            multiprocessing.get_context("fork").Process(target=signal.pause).start()
            os.kill(os.getpid(), signal.SIGKILL)
        return parameters

    with pytest.raises(WorkerFailedError, match="exit code -9"):
        simulated(small(), train=exhausts_memory, workers=2)


def test_large_jobs_and_results_do_not_block_each_other(caplog: pytest.LogCaptureFixture):
    """Jobs and results are larger than a pipe."""
    config = small(users=60, images_per_user=30, rounds=1)
    assert simulated(config, train=shifted, workers=1).finished == simulated(config, train=shifted, workers=2).finished
    assert warnings_in(caplog) == []


def test_a_function_may_train_in_place():
    def in_place(parameters, task):
        parameters += 1
        return parameters

    run = simulated(small(rounds=1), train=in_place)
    assert all(update.norm > 1 for update in events_of(run, UpdateSubmitted))
    assert run.finished == simulated(small(rounds=1), train=lambda parameters, task: parameters + 1).finished


def test_a_result_of_another_length_is_answered_with_the_tensors_and_their_shapes():
    shapes = {}

    def too_short(parameters, task):
        shapes.update(task.shapes)
        assert sum(map(np.prod, task.shapes.values())) == len(parameters)
        return parameters[:5]

    with pytest.raises(TrainingFunctionError, match=r"returned float32 \(5,\)") as raised:
        simulated(small(), train=too_short)
    name, shape = next(iter(shapes.items()))
    assert f"{name} {shape}" in raised.value.message
