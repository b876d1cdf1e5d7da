"""A site's own code runs in a real child process."""

from __future__ import annotations

import ast
import os
import re
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
from safetensors.numpy import save_file

from fedbus.own_code import child
from fedbus.own_code.source import OwnCodeError, code_digest, read_source
from fedbus.sites.learner import SiteProblemError, SiteSetup
from fedbus.sites.learners.opening import first_summary, open_learner
from tests.support.own_code import opened, python_with, run_of, task

USUAL = """
import os, random, sys, time
import numpy as np
def initial(): return {"w": np.ones((1, 2)), "n": np.array(3)}
def load(path): return range(50), range(20)
def train(p, t): return p + 1
"""


@pytest.fixture
def study(tmp_path: Path):
    def write(*changes: str, **options) -> SiteSetup:
        (tmp_path / "study.py").write_text("\n".join([USUAL, *changes]))
        return SiteSetup(tmp_path, code=str(tmp_path / "study.py"), **options)

    return write


def test_the_code_has_its_own_modules_and_terminal_but_no_fedbus_and_no_tokens(study, tmp_path, monkeypatch, capfd):
    monkeypatch.setenv("FEDBUS_SITE_TOKEN", "fb_made_up")
    monkeypatch.delenv("PYTHONPATH", raising=False)
    for name in ("task", "main", "model", "data"):
        (tmp_path / f"{name}.py").write_text("ONE = 1")
    setup = study(
        "import importlib.util, task, main, model, data",
        "assert not importlib.util.find_spec('fedbus') and 'FEDBUS_SITE_TOKEN' not in os.environ",
        "def train(p, t): print('step 1'); os.write(1, b'{'); return p + task.ONE + main.ONE + model.ONE + data.ONE",
        python=python_with(tmp_path / "env", "numpy*"),
    )
    assert first_summary(setup) is None
    with opened(setup) as (learner, base):
        trained = learner.train(base, task())
        assert learner.evaluate(base, task()) == "no_evaluate"
    assert (trained.delta.tolist(), trained.examples, trained.state) == ([4, 4, 4], 50, None)
    assert capfd.readouterr() == ("", "step 1\n{")


def test_the_childs_modules_have_the_syntax_of_python_3_9():
    for path in Path(child.__file__).parent.glob("*.py"):
        assert ast.parse(path.read_text(), feature_version=(3, 9))
        assert "strict=" not in path.read_text()


def test_named_arrays_keep_their_shapes_and_types_and_a_state_comes_back(study, tmp_path):
    setup = study(
        "def train(p, t):",
        "    model = {'frozen': 1, 'n': t.arrays['n'] + t.params['step'], 'w': t.arrays['w'] * t.learning_rate}",
        "    return model, p if t.state is None else t.state + t.control",
        "def save(arrays, folder, params): np.savez(folder / 'own', **arrays, **params)",
    )
    with opened(setup, params={"step": 2}) as (learner, base):
        first = learner.train(base, task())
        second = learner.train(base, task(state=first.state, control=base, has_control=True))
        learner.save(base - 0.25, tmp_path)
    assert first.delta.tolist() == [-0.5, -0.5, 2]
    assert second.state == (2 * base).tobytes()
    with np.load(tmp_path / "own.npz") as saved:
        found = {name: (array.dtype.name, array.tolist()) for name, array in saved.items()}
    assert found == {"w": ("float64", [[0.75, 0.75]]), "n": ("int64", 3), "step": ("int64", 2)}


def test_a_revoked_task_is_killed_and_the_hashed_code_gives_the_same_result_again(study, tmp_path):
    began = tmp_path / "began"
    setup = study(
        "import pathlib",
        "def train(p, t):",
        f"    if t.seed == 0: pathlib.Path({str(began)!r}).symlink_to(str(os.getpid())); time.sleep(999)",
        "    return np.float32([random.random(), np.random.rand(), hash('a') % 1000])",
    )

    def check():
        if began.is_symlink():
            raise InterruptedError

    with opened(setup) as (learner, base):
        other, first = (learner.train(base, task(seed)).delta.tolist() for seed in (1, 2))
        study("raise SystemExit")
        with pytest.raises(InterruptedError):
            learner.train(base, task(0, check))
        with pytest.raises(ProcessLookupError):
            os.getpgid(int(began.readlink().name))
        assert learner.train(base, task(2)).delta.tolist() == first != other


def test_closing_ends_the_call_of_another_thread(study):
    calling = threading.Event()
    with ThreadPoolExecutor() as pool, opened(study("def train(p, t): time.sleep(999)")) as (learner, base):
        result = pool.submit(learner.train, base, task(check=calling.set))
        calling.wait()
    assert isinstance(result.exception(), SiteProblemError)


def test_the_code_and_its_workers_die_with_a_killed_site(study):
    setup = study("if os.fork(): print('running')", "time.sleep(200)")
    program = (
        "from fedbus.own_code.model import CodeProcess, read_source\n"
        f"CodeProcess(read_source({setup.code!r}), None).import_code()"
    )
    with subprocess.Popen([sys.executable, "-c", program], stderr=subprocess.PIPE) as site:
        assert b"running\n" in site.stderr
        site.kill()
        # The pipe ends only when no process has it open.
        site.communicate(timeout=30)


@pytest.mark.parametrize(
    ("change", "problem", "message"),
    [
        ("def train(p, t): raise KeyError('Zebulon')", "code_failed", r"(?s)last\):\s+File \S+study.py\", line 8.*Zeb"),
        ("def train(p, t): sys.exit(0)", "code_failed", "SystemExit"),
        ("def train(p, t): input()", "code_failed", "EOFError"),
        ("def train(p, t): os._exit(3) if os.fork() else time.sleep(200)", "code_failed", "exit status 3"),
        ("def train(p, t): os.kill(os.getpid(), 9)", "code_failed", "signal 9"),
        ("def train(p, t): pass", "wrong_shape", "returned NoneType"),
        ("def train(p, t): return p[:1]", "wrong_shape", r"float32 \(1,\)"),
        ("def train(p, t): return {'w': np.ones((2, 1))}", "wrong_shape", r"w \(2, 1\), and the model has w \(1, 2\)"),
        ("def train(p, t): return {'w': [[1, 2]]}", "wrong_shape", "returned no n"),
        ("def train(p, t): return p, 50", "wrong_shape", "state"),
        ("def evaluate(p, t): return 0.5", "wrong_shape", "not a dict"),
        ("def evaluate(p, t): return {'loss': np.eye(2)}", "wrong_shape", "not one mean"),
        ("def train(p, t): return p, {'loss': 1}", "wrong_shape", "metrics come third"),
        ("def evaluate(p, t): return {'loss': 'low'}", "wrong_shape", "without real numbers"),
        ("def evaluate(p, t): return {'=1': 1}", "wrong_shape", "invalid name"),
        ("def load(path): return range(9)", "wrong_shape", "two things"),
        ("def load(path): return [], []", "unfit_data", "no training examples"),
    ],
)
def test_bad_code_is_a_named_problem(study, change, problem, message):
    with pytest.raises(SiteProblemError, match=message) as raised, opened(study(change)) as (learner, base):
        learner.evaluate(learner.train(base, task()).delta, task())
    assert (raised.value.problem, raised.value.column) == (problem, "")


def test_code_that_hangs_ends_at_the_time_limit(study):
    setup = study("def train(p, t): time.sleep(999)")
    with opened(setup) as (learner, base), pytest.raises(SiteProblemError, match=r"more than 0\.1 s") as raised:
        learner.train(base, task(time_limit_s=0.1))
    assert raised.value.problem == "code_timeout"


def test_an_undefined_mean_is_left_out(study):
    setup = study("def evaluate(p, t): return {'loss': p[0] * len(t.examples), 'auc': np.nan, 'f1': None}")
    with opened(setup) as (learner, base):
        (part,) = learner.evaluate(base, task()).parts
        assert learner.evaluate(base * np.inf, task()) == "not_finite"
    assert (part.examples, part.means) == (20, {"loss": 20})


def test_a_metric_that_does_not_fit_is_named_and_stops_no_training(study, caplog):
    setup = study("def train(p, t): return p, None, {'steps': list(range(33)), '=1': 1, 'acc': 0.5, 'two': [3, 4]}")
    with opened(setup) as (learner, base):
        metrics = learner.train(base, task()).metrics
    assert (metrics.examples, metrics.means) == (50, {"train_acc": 0.5, "two/0": 3, "two/1": 4})
    assert re.findall(r"leave out '?([=\w]+)", caplog.text) == ["=1", "steps"]


def test_load_gets_the_held_out_file_and_a_pair_of_arrays_counts_its_rows(study, tmp_path):
    load = "def load(path, held_out): return (np.ones((9, 4)), np.ones(9)), {'text': list(held_out.name)}"
    with opened(study(load, held_out=tmp_path / "b.csv")) as (learner, _):
        assert learner.sizes == (9, len("b.csv"))


@pytest.mark.parametrize(
    ("change", "options", "message"),
    [
        ("", {"code": "absent.py"}, "absent.py cannot be read"),
        ("", {"code": "flower:absent"}, "pyproject.toml cannot be read"),
        ("", {"code": child.__file__}, "no function train"),
        ("", {"python": Path("absent/python")}, "cannot be started"),
        ("", {"without": ("name",)}, "--without has no effect"),
        ("", {"held_out": Path("b.csv")}, "--held-out has no effect"),
        ("def broken(:", {}, "SyntaxError"),
        ("import absent", {}, "(?s)No module named 'absent'.*--python"),
    ],
)
def test_a_site_with_a_wrong_setup_fails_before_it_connects(study, change, options, message):
    with pytest.raises(SiteProblemError, match=message):
        first_summary(replace(study(change), **options))


def test_an_interpreter_without_numpy_is_named(study, tmp_path):
    with pytest.raises(SiteProblemError, match="env/bin/python has no numpy"):
        first_summary(study(python=python_with(tmp_path / "env")))


def test_other_code_is_refused_without_running_it(study, capfd):
    with_code, without_code = run_of(study()), run_of(study(), code_digest=None)
    changed = study("print('ran')")
    for setup, run in (changed, with_code), (changed, without_code), (replace(changed, code=None), with_code):
        with pytest.raises(SiteProblemError, match="and this site has") as raised:
            open_learner(setup, run)
        assert raised.value.problem == "other_code"
    assert capfd.readouterr().err == ""


def test_line_ends_do_not_change_the_digest_and_a_module_is_no_function(study):
    code = study("import evaluate", "from mine import write as save").code
    digest = code_digest(code)
    Path(code).write_text(Path(code).read_text(), newline="\r\n")
    assert (code_digest(code), read_source(code).functions) == (digest, {"initial", "load", "train", "save"})


def test_files_of_first_models_keep_the_order_of_a_list(study, tmp_path):
    arrays = {str(index): np.full(2, index, "f8" if index % 2 else "i4") for index in range(12)}
    np.savez(tmp_path / "m.npz", *arrays.values())
    save_file(arrays, tmp_path / "m.safetensors")
    first, second = (run_of(study(), tmp_path / name).manifest for name in ("m.npz", "m.safetensors"))
    assert first == second
    assert [(it.name, it.dtype) for it in first.trainable] == [(name, it.dtype.name) for name, it in arrays.items()]


@pytest.mark.parametrize("name", ["absent.npz", "text.npz", "text.safetensors", "nan.npz", "empty.npz", "object.npz"])
def test_a_bad_first_model_is_refused(study, tmp_path, name):
    for suffix in ("npz", "safetensors"):
        (tmp_path / f"text.{suffix}").write_text("no model")
    for stem, values in {"nan": [np.nan], "empty": [], "object": [{}]}.items():
        np.savez(tmp_path / stem, values)
    with pytest.raises(OwnCodeError, match=name):
        run_of(study(), tmp_path / name)


@pytest.mark.large
def test_a_state_dict_crosses_both_ways_and_torch_is_seeded_also_on_a_late_import(study, tmp_path):
    import torch

    torch.save(torch.nn.BatchNorm1d(2).bfloat16().state_dict(), tmp_path / "first.pt")
    setup = study(
        "def train(p, t):",
        "    import torch",
        "    net = torch.nn.BatchNorm1d(2)",
        "    net.load_state_dict({name: torch.tensor(array) for name, array in t.arrays.items()})",
        "    net(torch.rand(5, 2))",
        "    return net.state_dict(keep_vars=True)",
    )
    with opened(setup, initial=tmp_path / "first.pt") as (learner, base):
        first, other, again = (learner.train(base, task(seed)).delta.tolist() for seed in (1, 2, 1))
    assert first == again != other
    assert first[-1] == 0, "num_batches_tracked keeps its first value"
    torch.save(torch.nn.Linear(1, 1), tmp_path / "whole.pt")
    with pytest.raises(OwnCodeError, match="not a state_dict"):
        run_of(setup, tmp_path / "whole.pt")


@pytest.mark.large
def test_torch_gets_more_than_32_secret_bits_and_saves_no_shared_file_alone(study, tmp_path):
    setup = study(
        "def train(p, t):",
        "    import torch",
        "    torch.save(1, os.path.dirname(__file__) + '/momentum.pt')",
        "    guessed = torch.Generator().manual_seed(torch.initial_seed())",
        "    return p + np.float32([torch.rand(()), torch.rand((), generator=guessed), torch.randn(9999).std()])",
        secret=b"made up",
    )
    with opened(setup) as (learner, base):
        first, again = (learner.train(base, task()).delta.tolist() for _ in range(2))
        with pytest.raises(SiteProblemError, match=r"writes \S+momentum.pt"):
            learner.train(base, replace(task(), is_alone=True))
    drawn, guessed, deviation = first
    assert first == again
    assert drawn != guessed
    assert deviation == pytest.approx(1, abs=0.05)


def test_the_step_counter_of_a_batch_norm_is_no_part_of_an_update(study):
    with opened(study("def initial(): return {'1.num_batches_tracked': 0, '4': 0, '5': 0.0}")) as (learner, base):
        assert learner.train(base, task()).delta.tolist() == [0, 0, 1]
