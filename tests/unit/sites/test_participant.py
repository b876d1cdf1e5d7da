"""What a site with own code keeps apart, and what it sends."""

from __future__ import annotations

import contextlib
import stat
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest

import fedbus
from fedbus.agents.core.rounds.task_specs import round_spec
from fedbus.agents.core.schemas.events import ModelEvaluated, TaskAssigned, UserEvaluated
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.sites.examples.split_history import choose_split
from fedbus.sites.learner import SiteProblemError, SiteSetup
from fedbus.sites.learners.opening import open_learner
from fedbus.sites.learners.seed_secret import SECRET_FILE, with_secret
from fedbus.sites.participant import Participant
from fedbus.sites.process.migration import migrate
from tests.commands.federation import only
from tests.support.builders import BASE_REF
from tests.support.own_code import opened, run_of, task

USUAL = """
import os, pathlib, random, tempfile
import numpy as np
def initial(): return {"bias": np.zeros(1), "w": np.zeros(5)}
def load(path): return range(50), range(20)
def train(p, t): return p + 1
def evaluate(p, t): return {"loss": p[0]}
"""
NOISY = """
AT_IMPORT = np.random.rand()
def load(path): return [np.random.rand()] * 50, range(20)
def train(p, t): return np.float32([AT_IMPORT, t.examples[0], np.random.rand(), random.random(), t.seed / 2**32, 0])
"""
MOMENTUM = """
def train(p, t):
    path = pathlib.Path({place}, "momentum.npy")
    momentum = 1 + (np.load(path) if path.exists() else 0)
    with tempfile.NamedTemporaryFile() as scratch, tempfile.TemporaryDirectory() as folder:
        pathlib.Path(folder, "scratch").touch()
    try:
        np.save(path, momentum)
    except:
        pass
    return p + np.float32(momentum)
"""


@pytest.fixture
def study(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def write(*changes: str, **options) -> SiteSetup:
        (tmp_path / "study.py").write_text("\n".join([USUAL, *changes]))
        return SiteSetup(tmp_path, code=str(tmp_path / "study.py"), **options)

    return write


@contextlib.contextmanager
def taking_part(setup: SiteSetup, **settings):
    """Yield a participant for which every model is the first one."""
    dataset = RunDataset.model_construct(classes=())
    run = replace(run_of(setup, **settings), dataset=dataset, file_of=lambda ref: setup.data / "trainable.bin")
    with contextlib.closing(open_learner(setup, run)) as learner:
        yield Participant(setup, run, learner)


def train(site: Participant, number: int):
    assigned = TaskAssigned.model_construct(round=number, seed=1, state=None)
    return site.train(assigned, round_spec(site.run.started, number, BASE_REF, 0.1), lambda: None)


def evaluate(site: Participant, number: int):
    return site.evaluate(number, BASE_REF, lambda: None)


def events(run, kind):
    return only(kind, [event.data for event in run.events()])


def test_a_secret_changes_every_random_number_and_survives_a_restart(study, tmp_path, caplog):
    def noise(setup, **spec):
        with opened(setup) as (learner, base):
            return learner.train(base, task(**spec)).delta[:5]

    public = study(NOISY)
    secret = noise(with_secret(public, tmp_path))
    assert stat.S_IMODE((tmp_path / SECRET_FILE).stat().st_mode) == 0o600
    assert (secret != noise(public)).all()
    assert (secret == noise(with_secret(public, tmp_path))).all()
    # The coordinator must not get the same noise twice by repeating a seed with another task.
    assert (secret != noise(with_secret(public, tmp_path), learning_rate=0.25))[2:].all()

    (tmp_path / SECRET_FILE).write_text("")
    assert with_secret(public, tmp_path) == public
    assert "the coordinator can compute" in caplog.text


def test_a_run_that_began_before_the_upgrade_keeps_its_random_split(study, tmp_path):
    with opened(study(NOISY)) as (learner, base):
        before = learner.train(base, task()).delta[:5]
    setup = study(NOISY, secret=b"made up")
    run = run_of(setup)
    (work := tmp_path / "run" / ".work-of-an-earlier-version").mkdir(parents=True)
    migrate(tmp_path)
    run = replace(run, split_file=choose_split(tmp_path / "sent.jsonl", work, run.started, ""))
    with contextlib.closing(open_learner(setup, run)) as learner:
        after = learner.train(base, task()).delta[:5]
    assert (after == before).tolist() == [False, True, False, False, False]


def test_another_run_has_other_noise_but_the_same_random_split(study):
    draws = []
    for seed in (1, 2):
        with opened(study(NOISY, secret=b"made up"), seed=seed) as (learner, base):
            draws.append(learner.train(base, task()).delta[:5])
    assert (draws[0] == draws[1]).tolist() == [False, True, False, False, False]


def test_an_inherited_hash_seed_changes_no_result(study, monkeypatch):
    results = []
    for inherited in ("1", "6640"):
        monkeypatch.setenv("PYTHONHASHSEED", inherited)
        with opened(study("def train(p, t): return p + hash('a') % 1000")) as (learner, base):
            results.append(learner.train(base, task()).delta[0])
    assert results[0] == results[1]


@pytest.mark.parametrize(
    ("code", "trains_alone"),
    [
        ("CALLS = []\ndef train(p, t): CALLS.append(1); return p + len(CALLS)", True),
        (MOMENTUM.format(place="'.'"), True),
        (MOMENTUM.format(place="os.path.dirname(__file__)"), False),
    ],
    ids=["global", "working folder", "beside the code"],
)
def test_training_alone_changes_no_state_of_the_real_training(study, tmp_path, caplog, code, trains_alone):
    run = fedbus.simulate(code=study(code).code, sites={"lyon": tmp_path}, rounds=3)
    _, *answers = events(run, UserEvaluated)
    assert [answer.score.loss for answer in answers] == [1, 3, 6]
    assert [answer.alone and answer.alone.loss for answer in answers] == ([1, 3, 6] if trains_alone else [None] * 3)
    assert caplog.text.count("lyon trains no local-only baseline") == (not trains_alone)


def test_a_site_that_is_asked_for_an_earlier_round_forgets_the_later_ones(study, caplog):
    with taking_part(study("def train(p, t): return p + 1, p + t.round")) as site:
        for number in range(1, 5):
            train(site, number)
            evaluate(site, number)
        train(site, 2)
        assert evaluate(site, 2).alone.loss == 2
        assert [path.name for path in site.run.folder.glob("state.*")] == ["state.2"]
    assert "went back to round 2" in caplog.text


@pytest.mark.parametrize(
    ("options", "examples", "sent"),
    [({}, 20, {"epsilon": 2}), ({}, 19, {}), ({"min_count": 11}, 50, None), ({"keeps_scores": True}, 50, None)],
)
def test_metrics_of_the_training_leave_only_as_scores_do(study, caplog, options, examples, sent):
    code = f"def load(path): return range({examples}), range(20)\ndef train(p, t): return p, None, {{'epsilon': 2}}"
    with taking_part(study(code, **options), skip_alone=True) as site:
        train(site, 1)
        measured = evaluate(site, 1)
    score = measured.message.event.score
    assert measured.score.metrics == {"epsilon": 2}
    assert (score and score.metrics) == sent
    assert ("epsilon" in measured.message.model_dump_json()) == bool(sent)
    assert ("describe 20 examples, and --min-count 11 needs 22" in caplog.text) == ("min_count" in options)


def test_metrics_of_a_training_without_evaluation_are_pooled_too(study, tmp_path):
    code = Path(study("def train(p, t): return p, None, {'loss': len(t.user)}").code)
    code.write_text(code.read_text().replace("def evaluate", "def other"))
    run = fedbus.simulate(code=code, sites={"lyon": tmp_path, "zurich": tmp_path}, rounds=1, updates=True)
    assert [event.updated.metrics for event in events(run, ModelEvaluated)] == [{"train_loss": 5}]
    assert run.report().final.metrics == {"train_loss": 5}
    assert [site.held_out for site in run.report().real_users] == [20, 20]
    assert run.replay().differences == []


@pytest.mark.parametrize(
    ("value", "problem", "message"),
    [
        ("625", "too_large", r"w by 625.* 5 .* 429.5"),
        ("-np.inf", "not_finite", "an infinity in w: -inf"),
    ],
)
def test_a_refused_update_names_its_tensor(study, value, problem, message):
    setup = study(f"def train(p, t): p = p.copy(); p[3] = {value}; return p")
    with taking_part(setup, users=5) as site, pytest.raises(SiteProblemError, match=message) as raised:
        train(site, 1)
    assert raised.value.problem == problem


@pytest.mark.parametrize(
    ("value", "message"),
    [(20260101, r"day.* 20260101.* 20260100"), (-np.inf, "has -inf in day")],
)
def test_a_first_model_that_float32_would_change_is_refused(study, tmp_path, value, message):
    np.savez(tmp_path / "first.npz", largest=2**24, day=value)
    with pytest.raises(fedbus.FedbusError, match=message):
        run_of(study(), tmp_path / "first.npz")
