"""Simulations and experiments on a real Dask cluster."""

import contextlib
import json
import re
import signal
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import dask
import numpy as np
import psutil
import pytest

import fedbus
from fedbus.agents.core.rounds.round_sum import RoundSum
from fedbus.agents.core.strategies.fedavg import FedAvg
from fedbus.bus.errors import FedbusError
from fedbus.simulation.cluster.bundles import Bundles, ClusterError
from fedbus.simulation.cluster.connection import connect
from fedbus.simulation.cluster.worker import _has_gpu
from tests.support.dask_cluster import DaskCluster, until
from tests.support.simulated_code import LOADING, loading, models, softmax

pytestmark = pytest.mark.usefixtures("programs_with_fedbus")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with contextlib.closing(DaskCluster(tmp_path_factory.mktemp("cluster"))) as started:
        started.add("a", threads=2)
        started.wait_for("a")
        yield started


@pytest.fixture
def empty(tmp_path):
    with contextlib.closing(DaskCluster(tmp_path)) as started:
        yield started


def waiting(folder):
    return [int(pid) for path in folder.glob("*.waits") for pid in path.stem.split("-")]


def have_ended(pids):
    return not any(it.pid in pids and it.info["status"] != "zombie" for it in psutil.process_iter(["status"]))


def test_a_sweep_has_the_same_results_and_files_travel_once(cluster, tmp_path, monkeypatch):
    class Halved(FedAvg):
        def step(self, mean, step, /):
            mean.write(step.model)
            step.model[:] = step.parent + step.model / 2

    sent, packed = [], Bundles.packed

    def noted(self, digest, piece, *, is_last):
        sent.append((digest, *piece))
        return packed(self, digest, piece, is_last=is_last)

    monkeypatch.setattr(Bundles, "packed", noted)
    # The model and the images then need several pieces each.
    monkeypatch.setattr("fedbus.simulation.cluster.bundles.PIECE_BYTES", 1 << 20)
    monkeypatch.chdir(tmp_path)
    softmax(tmp_path)
    (tmp_path / "labels.json").write_text(json.dumps({f"user-00{at}": ["bag", "coat"] * 10 for at in range(4)}))
    monkeypatch.setenv("FEDBUS_LABELS_FILE", "labels.json")
    (tmp_path / "phones.csv").write_text("examples_per_s\n5\n50\n")
    runs = [
        {"name": "code", "sources.code": "softmax.py", "strategy": Halved},
        {"name": "engine", "held_back": 0.2, "devices": "phones.csv", "labelling.provider": "recorded"},
    ]
    here, there = (fedbus.sweep(users=4, rounds=1, runs=runs, cluster=each) for each in (None, cluster.address))
    assert (there.digest, there.problems) == (here.digest, {})
    assert there.markdown(["final", "users"]) == here.markdown(["final", "users"])
    assert not fedbus.sweep(users=2, rounds=1, runs=runs[:1], cluster=cluster.address).problems
    assert len(sent) == len(set(sent)) > len({digest for digest, *_ in sent})
    assert not cluster.children()


def noisy(parameters, task):
    scale = {"user-007": 50, "user-013": np.nan}.get(task.user, 0.001 * (1 + task.seed % 3))
    return parameters + scale * np.random.default_rng(task.seed).normal(size=len(parameters)).astype("f4")


def small(parameters, task):
    return parameters if task.user == "user-013" else noisy(parameters, task)


CASES = {
    "together": ({"together": True}, True),
    "outlier": ({"train": small}, True),
    "clipped": ({"train": small, "max_update_norm": 0.15, "over_norm": "clip", "equal_weights": True}, True),
    "float16": ({"train": small, "training": {"encoding": "float16"}, "strategy": "fedadam"}, True),
    "scaffold": ({"strategy": "scaffold", "training": {"train_on": "all"}}, None),
    "population": ({"train": small, "own_data": True, "users": 500}, True),
    "torch": ({"engine": "torch", "rounds": 1}, True),
    "median": ({"train": small, "strategy": "median"}, False),
    "median-norm": ({"train": small, "clip_to_median": 1.0}, False),
    "devices": ({"train": noisy, "quorum": {"fraction": 0.5}}, False),
    "protected": ({"train": small, "protection": {"epsilon": 50}, "max_update_norm": 0.1}, False),
}


@pytest.mark.in_ci("outlier")
@pytest.mark.parametrize("case", CASES)
def test_one_simulation_has_the_same_bits(cluster, case, monkeypatch):
    settings, is_summed = CASES[case]
    settings, merged, merge = {"users": 24, "examples_per_user": 5, "rounds": 2} | settings, [], RoundSum.merge
    monkeypatch.setattr(RoundSum, "merge", lambda self, *part: merged.append(merge(self, *part)))
    here = fedbus.simulate(**settings, workers=1)
    assert not merged
    there = fedbus.simulate(**settings, cluster=cluster.address)
    assert models(there) == models(here)
    assert there.table("rounds")["accuracy"].tolist() == here.table("rounds")["accuracy"].tolist()
    assert is_summed in (None, bool(merged))


@pytest.mark.in_ci("sweep")
@pytest.mark.parametrize("kind", ["sweep", "simulation"])
def test_a_later_worker_repeats_the_work_of_a_killed_one(empty, tmp_path, kind, caplog):
    settings = loading(tmp_path) | {"params": {"gate": str(tmp_path)}}

    def result(cluster):
        if kind == "sweep":
            return fedbus.sweep(**settings, seeds=2, cluster=cluster).digest
        return models(fedbus.simulate(**settings, cluster=cluster))

    with ThreadPoolExecutor(1) as thread, contextlib.closing(empty):
        there = thread.submit(result, empty.address)
        until(lambda: "waiting for a worker" in caplog.text)
        empty.add("first")
        pids = until(lambda: waiting(tmp_path))
        empty.kill("first")
        until(lambda: have_ended(pids))
        (tmp_path / "open").touch()
        empty.add("second")
        there.result(120)
    assert there.result() == result(None)
    assert "so its work is repeated" in caplog.text


@pytest.mark.full
def test_failing_runs_are_not_repeated_without_end(cluster, tmp_path):
    (tmp_path / "open").touch()
    grid = {"params.fault": ["kill", "raise", "none"]}
    result = fedbus.sweep(**loading(tmp_path), params={"gate": str(tmp_path)}, grid=grid, cluster=cluster.address)
    assert result.problems.keys() == {"kill, seed 0", "raise, seed 0"}
    assert "3 attempts failed" in result.problems["kill, seed 0"]
    assert re.match(r"(?s)on worker tcp://.*AssertionError: a mistake", result.problems["raise, seed 0"])
    assert len([*tmp_path.glob("*.waits")]) == 3 + 1 + 1


@pytest.mark.parametrize(
    ("line", "error", "hint"),
    [
        ("import only_here", "No module named 'only_here'", "install it on that machine"),
        ("open(__file__ + '.json').close()", "FileNotFoundError", "only Python files travel"),
    ],
)
@pytest.mark.full
def test_what_a_worker_lacks_is_named(cluster, tmp_path, monkeypatch, line, error, hint):
    settings = loading(tmp_path)
    (tmp_path / "loading.py").write_text(line + LOADING)
    (tmp_path / "loading.py.json").touch()
    (tmp_path / "packages").mkdir()
    (tmp_path / "packages/only_here.py").touch()
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "packages"))
    # With one place, the evaluation of the base model fails first, and the training follows in the same process.
    with pytest.raises(FedbusError, match=f"(?s)on worker tcp://.*import failed.*{error}") as raised:
        fedbus.simulate(**settings, cluster=cluster.address, workers=1)
    assert hint in raised.value.hint


@pytest.mark.full
def test_other_workers_take_the_runs_of_one_that_lacks_a_package(empty, tmp_path, monkeypatch, caplog):
    settings = loading(tmp_path)
    (tmp_path / "loading.py").write_text("import only_some" + LOADING)
    (tmp_path / "packages").mkdir()
    (tmp_path / "packages/only_some.py").touch()
    empty.add("bare")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "packages"))
    empty.add("whole")
    empty.wait_for("bare", "whole")
    assert not fedbus.sweep(**settings, seeds=3, cluster=empty.address).problems
    assert re.findall(r"take the work of \S+ \((\w+)\), which reports .* named '(\w+)'", caplog.text) == [
        ("bare", "only_some")
    ]
    # Once all workers lack it, the job is not passed around without end.
    monkeypatch.setenv("PYTHONPATH", str((tmp_path / "packages").rename(tmp_path / "mine")))
    with pytest.raises(FedbusError, match="No module named 'only_some'"):
        fedbus.simulate(**settings, cluster=empty.address)


@pytest.mark.parametrize("name", ["SIGINT", "SIGKILL"])
@pytest.mark.full
def test_a_stopped_sweep_leaves_no_work_and_continues(cluster, tmp_path, name):
    loading(tmp_path)
    (file := tmp_path / "paper.toml").write_text(
        f'rounds = 2\nsources = {{code = "loading.py", data = "clinics"}}\ngrid.params.gate = ["", "{tmp_path}"]'
    )
    command = [sys.executable, "-m", "fedbus", "sweep", file, "-o", "out", "--cluster", cluster.address, "--workers=1"]
    # A shell starts background jobs with SIGINT ignored, and their children inherit that.
    with subprocess.Popen(["env", "--default-signal=INT", *command], cwd=tmp_path) as process:
        try:
            pids = until(lambda: waiting(tmp_path))
        finally:
            process.send_signal(getattr(signal, name))
    assert process.returncode == (130 if name == "SIGINT" else -9)
    until(lambda: have_ended(pids) and not cluster.children())
    (tmp_path / "open").touch()
    lines = []
    assert not fedbus.sweep(file, out=tmp_path / "out", watch=lines.append).problems
    assert ["simulated before" in line for line in lines] == [True, False]


def test_a_gpu_has_one_place_and_other_software_is_named(empty, tmp_path, caplog):
    (package := tmp_path / "other/onnxruntime_training_cpu-1.0.dist-info").mkdir(parents=True)
    (package / "METADATA").write_text("Name: onnxruntime-training-cpu\nVersion: 1.0\n")
    empty.add("gpu", threads=4, CUDA_VISIBLE_DEVICES="0")
    empty.wait_for("gpu")
    with connect(empty.address, None) as connected:
        empty.add("old", PYTHONPATH=str(package.parent))
        until(lambda: "so it gets no work" in caplog.text)
        assert connected.slots == 1
    with pytest.raises(ClusterError, match=r"tcp://\S+ \(old\).*onnxruntime 1\.0 .*onnxruntime 1\.\d\d"):
        fedbus.simulate(cluster=empty.address)


@pytest.mark.full
def test_a_lost_scheduler_ends_the_command(empty, tmp_path, caplog, monkeypatch):
    monkeypatch.setattr("fedbus.simulation.cluster.connection.CONNECT_S", 2.0)
    with ThreadPoolExecutor(1) as thread, contextlib.closing(empty):
        empty.add("only")
        sweep = thread.submit(fedbus.sweep, **loading(tmp_path), params={"gate": str(tmp_path)}, cluster=empty.address)
        until(lambda: waiting(tmp_path))
        empty.kill("scheduler")
        with pytest.raises(ClusterError, match=r"scheduler.*not answer"):
            sweep.result(100)
    assert "is repeated" not in caplog.text


def test_a_wrong_address_is_explained(monkeypatch, tmp_path):
    monkeypatch.setattr("fedbus.simulation.cluster.connection.CONNECT_S", 0.2)
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))

        def hint(scheme):
            with pytest.raises(ClusterError, match="cannot be reached") as raised:
                fedbus.simulate(cluster=f"{scheme}://127.0.0.1:{unused.getsockname()[1]}")
            return raised.value.hint

        assert "with tls://" in hint("tcp")
        assert "with tls://" in hint("http")
        # Like Dask's dashboard, this socket accepts the connection and never answers the handshake.
        unused.listen()
        assert "that the scheduler prints" in hint("tcp")
        assert "let DASK_CONFIG name a file" in hint("tls")
        with dask.config.set({f"distributed.comm.tls.{key}": "absent.pem" for key in ("ca-file", "client.cert")}):
            assert "certificate in Dask's config is missing" in hint("tls")
        monkeypatch.setenv("DASK_CONFIG", str(tmp_path / "dsak.yaml"))
        assert "dsak.yaml does not exist" in hint("tls")


def test_a_gpu_counts_under_any_number(tmp_path, monkeypatch):
    monkeypatch.delenv("CUDA_VISIBLE_DEVICES", raising=False)
    worker = SimpleNamespace(state=SimpleNamespace(total_resources={}))
    (tmp_path / "nvidiactl").touch()
    assert not _has_gpu(worker, tmp_path)
    (tmp_path / "nvidia3").touch()
    assert _has_gpu(worker, tmp_path)
