"""Feed own agents with a simulated run."""

from __future__ import annotations

import asyncio
import re
import sys

import numpy as np
import pytest

import fedbus
from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.evaluator.service import EvaluationError
from fedbus.bus.recording.files import bus_of
from fedbus.data.dataset import load_dataset, write_labels
from fedbus.events import ModelPublished, RunFinished
from fedbus.own_agents.errors import AgentFunctionError, AgentResultError
from fedbus.preparing.labels.photo_labels import label_held_out
from fedbus.preparing.listener import PreparationListener
from fedbus.testing import feed, simulate
from tests.unit.data.pictures import picture, save


@pytest.fixture(scope="module")
def run():
    return simulate(users=2, examples_per_user=3, rounds=2)


def plain(model):
    return fedbus.Predictions(model.predict(model.examples), model.labels)


def test_a_notifier_gets_its_events_in_order_on_one_event_loop(run):
    seen = []
    loops = set()

    async def notify(event):
        loops.add(asyncio.get_running_loop())
        seen.append(event)

    assert feed(fedbus.Notifier("log", notify, on=[RunFinished, ModelPublished]), run) == []
    assert seen == [*run.find("model.published"), run.one("run.finished")]
    assert len(loops) == 1


def test_a_labeller_answers_with_names_indices_or_none(run):
    def label(user):
        assert (user.examples.dtype, user.examples.shape) == (np.uint8, (3, 28, 28, 1))
        return [user.classes[4], np.int64(2), None]

    first, second = (event.data for event in feed(fedbus.Labeller("mine", label), run))
    assert (first.user, second.user) == ("user-000", "user-001")
    assert (first.labels, first.provider, first.model) == ((4, 2, None), "own", "mine")
    assert [image.index for image in first.dropped] == [2]


@pytest.mark.parametrize(
    ("labels", "reason"),
    [
        (None, "None instead of a list"),
        ("bag", "'bag' instead of a list"),
        ([1, 2], "2 labels for 3 examples"),
        ([1, 2, 10], "the indices 0 to 9"),
        ([1, 2, -1], "the indices 0 to 9"),
        ([1, 2, "Bag"], "did you mean 'bag'?"),
        (np.ones(3, bool), "True, which is neither"),
        (np.ones((3, 10)), "which is neither"),
    ],
)
def test_impossible_labels_are_refused(run, labels, reason):
    with pytest.raises(AgentResultError, match=f"for user-000, mine returned .*{re.escape(reason)}"):
        feed(fedbus.Labeller("mine", lambda user: labels), run)


def test_an_error_of_the_function_reaches_the_test(run):
    with pytest.raises(AgentFunctionError, match=r"mine.*user-000.*ZeroDivisionError") as caught:
        feed(fedbus.Labeller("mine", lambda user: 1 / 0), run)
    assert isinstance(caught.value.__cause__, ZeroDivisionError)
    shown = str(caught.getrepr(style="short"))
    assert set(re.findall(r"(\w+\.py):\d+: in", shown)) == {"test_own_agents.py"}


def test_an_exit_of_the_function_counts_as_its_error(run):
    with pytest.raises(AgentFunctionError, match="SystemExit: no key"):
        feed(fedbus.Labeller("mine", lambda user: sys.exit("no key")), run)


def test_a_recording_without_examples_says_how_to_get_them(run, tmp_path):
    run.record(tmp_path / "run.jsonl")
    for agent in (fedbus.Labeller("mine", lambda user: [0] * 3), fedbus.Evaluator("mine", plain)):
        with pytest.raises(fedbus.FedbusError, match="--include all"):
            feed(agent, tmp_path / "run.jsonl")


def test_an_evaluator_gets_the_built_in_scores_even_if_it_changes_its_arguments(run):
    def evaluate(model):
        model.parameters["classifier.weight"][:] = 0
        predictions = plain(model)
        model.examples[:] = 0
        return predictions

    published = feed(fedbus.Evaluator("mine", evaluate), run)
    for own, built_in in zip(published, run.find("model.evaluated"), strict=True):
        assert (own.data.model, own.data.evaluator) == (built_in.data.model, "mine")
        assert own.data.updated.accuracy == built_in.data.updated.accuracy
        assert own.data.updated.loss == pytest.approx(built_in.data.updated.loss, rel=1e-4)


def test_an_evaluator_can_use_its_own_examples_and_metrics(run):
    def evaluate(model):
        logits = model.predict(model.examples[:7, :, ::-1])
        names = [model.classes[index] for index in model.labels[:7]]
        return fedbus.Predictions(logits, names, {"number": np.float32(model.round)})

    last = feed(fedbus.Evaluator("mine", evaluate), run)[-1].data
    assert (last.images, last.base.metrics, last.updated.metrics) == (7, {"number": 0}, {"number": 2})


@pytest.mark.parametrize(
    ("evaluate", "reason"),
    [
        (lambda model: 0.9, "0.9 instead of fedbus.Predictions"),
        (lambda model: fedbus.Predictions([1, 2], [1, 2]), "shape [2] instead of [examples, 10]"),
        (lambda model: fedbus.Predictions(np.full((1, 10), 0.1), [1]), "probabilities instead of logits"),
        (lambda model: fedbus.Predictions(np.ones((1, 10)), [None]), "without a label"),
        (lambda model: fedbus.Predictions(np.ones((1, 10)), [1], {"a": np.nan}), "no finite number"),
        (lambda model: fedbus.Predictions(np.ones((1, 10)), [1], {"a b": 1}), "only letters"),
        (lambda model: fedbus.Predictions(np.ones((1, 10)), [1], {f"m{n}": 1 for n in range(33)}), "at most 32"),
        (lambda model: fedbus.Predictions(np.ones((1, 10)), [model.round]), "other examples than the base model"),
        (lambda model: model.predict(model.examples / 255), "takes uint8 [n, 28, 28, 1], not float64"),
    ],
)
def test_impossible_predictions_are_refused(run, evaluate, reason):
    with pytest.raises(fedbus.FedbusError, match=re.escape(reason)):
        feed(fedbus.Evaluator("mine", evaluate), run)


@pytest.fixture(scope="module")
def table(tmp_path_factory):
    path = tmp_path_factory.mktemp("table") / "patients.csv"
    rows = [f"{20 + at % 61},{at % 37 / 10},{1 + at % 61 // 21}\n" for at in range(200)]
    path.write_text("age,dose,class\n" + "".join(rows))
    return path


@pytest.mark.large
def test_agents_get_the_rows_of_a_table_in_its_units(table):
    run = simulate(data=fedbus.prepare(table, label="class"), users=2, examples_per_user=80, rounds=1)

    def label(user):
        assert user.columns == ("age", "dose")
        ages, doses = user.examples.T
        assert set(ages) <= set(range(20, 81))
        assert set(doses) <= {tenths / 10 for tenths in range(37)}
        return [str(1 + int(age - 20) // 21) for age in ages]

    labelled = feed(fedbus.Labeller("rule", label), run)
    assert [event.data.labels for event in labelled] == [event.data.labels for event in run.find("images.labelled")]
    evaluated = feed(fedbus.Evaluator("mine", plain), run)[-1]
    assert evaluated.data.updated.loss == pytest.approx(run.one("model.evaluated", round=1).data.updated.loss, rel=1e-4)
    with pytest.raises(AgentResultError, match=r"class '1'.*index"):
        feed(fedbus.Labeller("rule", lambda user: [1] * 80), run)
    # Data and settings suit an own labeller, so only that labeller is missing.
    with pytest.raises(fedbus.FedbusError, match="--without labeller"):
        simulate(data=table, users=2, rounds=1, labelling={"provider": "own"})


async def test_two_evaluators_cannot_share_a_run(run):
    bus = bus_of(run.recording._recorded)
    published = next(stored for stored in bus.log if isinstance(stored.event.data, ModelPublished))
    agent = fedbus.Evaluator("mine", plain)
    with (
        agent._opened_function() as function,
        agent._handler(function, bus) as handle,
        pytest.raises(EvaluationError, match=r"built-in evaluator.*base model"),
    ):
        await handle(published)


def test_wrong_arguments_say_what_is_expected():
    assert fedbus.Labeller("a" * 40, print).name == "a" * 40
    for name in ("a" * 41, "my labeller", ""):
        with pytest.raises(ValueError, match="1 to 40 letters"):
            fedbus.Labeller(name, print)
    for events in ([], ["run.finished"], RunFinished):
        with pytest.raises(TypeError, match="a list of classes"):
            fedbus.Notifier("log", print, on=events)


def test_the_built_in_labeller_refuses_a_run_for_an_own_one():
    with pytest.raises(fedbus.FedbusError, match="--without labeller"):
        simulate(users=2, rounds=1, labelling={"provider": "own"})


def test_held_out_photos_of_an_own_labeller_get_the_classes_of_their_folders(tmp_path):
    for number in range(20):
        save(picture(number), tmp_path / "photos" / ("cat", "dog")[number % 2] / f"{number}.jpg")
    folder = fedbus.prepare(tmp_path / "photos", out=tmp_path / "data").folder / "users"
    labelled = load_dataset(folder)
    write_labels(labelled, {}, labelled.classes)
    label_held_out(folder, LabellingSpec(provider="own"), PreparationListener())
    assert load_dataset(folder).manifest.entries == labelled.manifest.entries
