"""The strategy ``whitened``, and the models for which commands choose it."""

from __future__ import annotations

import hashlib

import numpy as np
import pytest

from fedbus.agents.core.learning.encodings import clipped_parts, encode_update, encoded_size
from fedbus.agents.core.rounds.model_requirements import check_methods
from fedbus.agents.core.rounds.server_update import in_memory, server_update
from fedbus.agents.core.rounds.settings import SettingsConflictError
from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.core.schemas.run_config import CONVNEXT
from fedbus.agents.core.schemas.setting_tables import nested, tables_merged
from fedbus.agents.core.strategies import stored_updates
from fedbus.agents.core.strategies.fedavg import FedAvg
from fedbus.agents.core.strategies.whitened import Whitened
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.artifacts.manifest import MANIFEST_NAME, TRAINABLE, VIT_PREFIX, TrainableTensor, load_manifest
from fedbus.dashboard.forms.new_run import as_command, read_form
from fedbus.demo.outputs import MOST_RECORDED_BYTES
from fedbus.preparing.models.recommended import ENCODING, WHITENING, recommended_settings
from fedbus.preparing.preparer import RunPreparer
from fedbus.requests.request import RunRequest
from fedbus.requests.sources import RunSources
from tests.support.builders import config

CLASSES, FEATURES = 40, 32
WEIGHTS, SIZE = CLASSES * FEATURES, CLASSES * (FEATURES + 1)
ZEROS = np.zeros(SIZE, np.float32)


def combined(updates, *, before=None, order=None, weights=None, strategy=None, **settings):
    strategy = strategy or Whitened(classes=CLASSES, **settings)
    stored = strategy.new_accumulator(SIZE)
    for at in order or range(len(updates)):
        stored.add(f"u{at}", [(slice(0, SIZE), np.float32(updates[at]))], weights[at] if weights else 1)
    return server_update(strategy, "whitened", stored, 1, SIZE, ZEROS, before, in_memory, users=9, learning_rate=1)


def random_updates(count, seed=0):
    return np.random.default_rng(seed).integers(-999, 1000, (count, SIZE)) / 1024


def head(vector):
    return vector[:WEIGHTS].reshape(CLASSES, FEATURES)


@pytest.mark.parametrize("encoding", ["topk:0.2/32", "topk:0.9/32", "topk:0.1/7", "topk:0.01", "topk:0.5"])
def test_sparse_updates_give_the_same_bits_as_with_their_zeros(encoding):
    strategy = Whitened(classes=CLASSES)
    stored = strategy.new_accumulator(SIZE)
    dense = np.zeros((3, SIZE), np.float32)
    for user, update in enumerate(np.float32(random_updates(3))):
        (part,) = clipped_parts(encode_update(update, encoding), encoding, SIZE)
        stored.add(f"u{user}", [part], 1)
        np.put(dense[user], *part)
    result = server_update(strategy, "whitened", stored, 1, SIZE, ZEROS, None, in_memory, users=9, learning_rate=1)
    assert result.model.tobytes() == combined(dense).model.tobytes()


def test_two_rounds_compute_the_documented_steps():
    moments, state, weights = np.zeros((FEATURES, FEATURES)), None, [1, 2, 5]
    for seed in range(2):
        updates = random_updates(3, seed) * np.resize([1, 0.2], SIZE)
        result = combined(updates, before=state, weights=weights)
        moments += sum(head(update).T @ head(update) for update in updates)
        mean = np.average(updates, axis=0, weights=weights)
        step = head(mean) @ np.linalg.inv(moments + 0.01 * moments.diagonal().mean() * np.eye(FEATURES))
        step *= 0.5 * 3**0.5 * np.linalg.norm(head(mean)) / np.linalg.norm(step)
        assert np.linalg.norm(head(result.model) - step) < 0.005 * np.linalg.norm(step)
        np.testing.assert_allclose(result.model[WEIGHTS:], mean[WEIGHTS:], atol=1e-6)
        state = result.server_state


def test_the_bits_depend_on_neither_order_nor_blocks_nor_machine(monkeypatch):
    updates = random_updates(4)
    first = combined(updates, server_learning_rate=0.45)
    monkeypatch.setattr(stored_updates, "BLOCK_BYTES", 400)
    second = combined(updates, order=[2, 0, 3, 1], server_learning_rate=0.45)
    assert second.model.tobytes() == first.model.tobytes()
    assert second.server_state.tobytes() == first.server_state.tobytes()
    assert hashlib.sha256(first.model).hexdigest()[:16] == "ae2f5aa3f4a5bb79"


def test_other_examples_change_less_than_with_fedavg():
    random = np.random.default_rng(1)
    # All examples share most of their features.
    own, others = 2 + random.normal(size=(2, 12, FEATURES))
    gradients = np.eye(CLASSES)[:12, :, None] * own[:, None]
    updates = np.pad(gradients.reshape(12, -1), ((0, 0), (0, CLASSES)))

    def side_effect(result):
        weights = head(result.model)
        return np.abs(others @ weights.T).mean() / (own @ weights.T).diagonal().mean()

    assert side_effect(combined(updates)) < 0.5 * side_effect(combined(updates, strategy=FedAvg()))


@pytest.mark.parametrize("users", [1, 5, 100])
def test_reach_gives_the_same_step_however_many_users_agree(users):
    (update,) = random_updates(1)
    step = head(combined([update] * users, **WHITENING).model)
    assert np.vdot(step, head(update)) == pytest.approx(WHITENING["reach"] * np.vdot(update, update), rel=1e-4)


def test_reach_does_not_lengthen_the_step_of_users_who_contradict_each_other():
    (update,) = random_updates(1)
    updates = [update, -0.99 * update]
    np.testing.assert_allclose(combined(updates, reach=0.1).model, combined(updates).model, rtol=1e-6)


def test_a_huge_update_counts_as_one_and_a_half_usual_ones():
    updates = random_updates(5)
    honest = np.linalg.norm(combined(updates).model)
    updates[0] *= 1e6
    assert np.linalg.norm(combined(updates).model) < 1.2 * honest
    assert np.linalg.norm(combined(updates, clip=0).model) > 1e4 * honest


def test_users_without_misclassified_examples_change_nothing():
    result = combined([ZEROS, ZEROS])
    assert not result.model.any()
    assert combined([ZEROS, ZEROS, *random_updates(1)], before=result.server_state).model.all()


def with_head(classes, features, **base):
    default = load_manifest(DEFAULT_ARTIFACTS, verify=False)
    tensors = (
        TrainableTensor(name="weight", shape=(classes, features), offset=0),
        TrainableTensor(name="bias", shape=(classes,), offset=classes * features),
    )
    count = classes * (features + 1)
    files = default.files | {TRAINABLE: default.files[TRAINABLE].model_copy(update={"size": 4 * count})}
    model = default.model.model_copy(update={"classes": tuple(map(str, range(classes)))})
    changes = {"trainable": tensors, "trainable_count": count, "files": files, "model": model, "base": base}
    return default.model_copy(update=changes)


@pytest.mark.parametrize(
    ("manifest", "expected"),
    [
        (with_head(1000, 768), "whitened"),
        (with_head(1000, 1000), "whitened"),
        (with_head(1000, 1001), None),
        (with_head(1000, 768, fresh_head=True), None),
        (with_head(10, 8), None),
    ],
)
def test_it_is_the_default_for_heads_that_know_imagenet(tmp_path, manifest, expected):
    (tmp_path / MANIFEST_NAME).write_text(manifest.model_dump_json())
    values = {path: value for path, value, _ in recommended_settings(Draft(), tmp_path)}
    assert values.get("strategy") == expected


@pytest.mark.parametrize(
    ("given", "training"),
    [
        ({}, {"encoding": f"{ENCODING}/768", "corrections": "fastest"}),
        ({"training": {"encoding": "int8", "corrections": "exact"}}, {"encoding": "int8", "corrections": "exact"}),
        ({"training": {"augmentations": 0}}, {"encoding": f"{ENCODING}/768", "augmentations": 0}),
        ({"strategy": "median"}, None),
        ({"protection": {"epsilon": 8}}, None),
        ({"masked": True}, None),
    ],
)
def test_the_demo_adds_small_updates_and_cheap_copies_unless_told_otherwise(tmp_path, given, training):
    manifest = with_head(1000, 768)
    manifest.files[VIT_PREFIX] = manifest.files["step"]
    (tmp_path / MANIFEST_NAME).write_text(manifest.model_dump_json())
    chosen = nested({path: value for path, value, _ in recommended_settings(Draft(given), tmp_path)})
    assert tables_merged(given, chosen).get("training") == training


@pytest.mark.parametrize("labelling", [{"provider": f"model:{CONVNEXT}"}, {"provider": "openai"}, {}])
def test_every_labeller_gets_the_same_settings_unless_others_are_chosen(tmp_path, labelling):
    manifest = with_head(1000, 768)
    manifest.files[VIT_PREFIX] = manifest.files["step"]
    (tmp_path / MANIFEST_NAME).write_text(manifest.model_dump_json())

    def completed(**given):
        draft = Draft({"labelling": labelling, **given})
        return draft.changed(*(advice.draft for advice in recommended_settings(draft, tmp_path))).as_tables()

    training = {"corrections": "fastest", "encoding": f"{ENCODING}/768"}
    whitening = {"strategy": "whitened", "strategy_settings": WHITENING}
    assert completed() == completed(strategy="whitened") == {"labelling": labelling, "training": training, **whitening}
    assert completed(training={"corrections": "exact"})["training"] == {**training, "corrections": "exact"}
    assert completed(strategy_settings={"reach": 1})["strategy_settings"] == {**WHITENING, "reach": 1}
    for averaging in ({"strategy": "fedavg"}, {"clip_to_median": 2}):
        slower = {**training, "learning_rate": 0.015}
        assert completed(**averaging) == {"labelling": labelling, "training": slower, **averaging}
    assert "training" not in completed(strategy="median")


@pytest.mark.parametrize(("chosen", "strategy"), [({}, "whitened"), ({"strategy": "fedavg"}, "fedavg")])
def test_built_artifacts_get_these_settings_in_commands_run_files_and_the_form(tmp_path, chosen, strategy):
    (tmp_path / MANIFEST_NAME).write_text(with_head(1000, 768).model_dump_json())
    draft = Draft({"sources": {"artifacts": tmp_path}, **chosen})
    upload = RunSources(artifacts=tmp_path)
    runs = [RunPreparer().prepare(RunRequest(draft))]
    runs.append(read_form(chosen, upload).run)
    assert {(run.config.strategy, run.config.training.encoding) for run in runs} == {(strategy, f"{ENCODING}/768")}
    assert ("--strategy fedavg" in as_command("", chosen, upload)) == bool(chosen)


def test_the_demo_records_all_updates_of_the_main_job():
    assert 100 * 10 * encoded_size(ENCODING, with_head(1000, 768).trainable_count) <= MOST_RECORDED_BYTES


def test_fast_corrections_need_a_vit():
    run = config().model_copy(update={"training": config().training.model_copy(update={"corrections": "fast"})})
    with pytest.raises(SettingsConflictError, match="needs a ViT"):
        check_methods(run, with_head(1000, 768))


def test_other_models_are_refused_before_the_run():
    run = config().model_copy(update={"strategy": "whitened"})
    check_methods(run, with_head(1000, 768))
    with pytest.raises(SettingsConflictError, match="set to 1000 classes") as raised:
        check_methods(run, with_head(100, 64))
    assert raised.value.hint == "pass `strategy_settings.classes=100`"
    for manifest in (load_manifest(DEFAULT_ARTIFACTS, verify=False), with_head(3000, 2049)):
        with pytest.raises(SettingsConflictError, match="linear head"):
            check_methods(run, manifest)
