"""Test the privacy audit on simulated runs: what leaks, what does not, and whom it refuses to attack."""

from __future__ import annotations

import asyncio
import base64
import json
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from PIL import Image
from typer.testing import CliRunner

from fedbus.agents.core.privacy.audit import MAX_SHOWN_IMAGES, NO_PROOF_NOTE, Audit
from fedbus.agents.core.privacy.reconstruction import best_matches, exceeds_chance
from fedbus.agents.core.schemas.events import RunStarted, UpdateSubmitted
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.artifacts.model_specs import VectorSpec
from fedbus.bus.errors import FedbusError, ObjectMissingError
from fedbus.bus.interface import put_document
from fedbus.bus.memory.bus import MemoryBus
from fedbus.bus.recording.documents import read_document
from fedbus.bus.recording.files import RecordingContent, bus_of
from fedbus.cli.main import app
from fedbus.data.dataset import load_dataset
from fedbus.replays.summary_recording import record_run
from fedbus.reports import privacy_audit
from fedbus.reports.audit_picture import audit_picture
from fedbus.reports.privacy_audit import AuditRefusedError, UpdateUnknownError, audit_user
from fedbus.runs.lookup import find_run
from fedbus.simulation.simulate import SimulatedBus, SimulationOptions, simulate
from tests.support.resolving import resolve_choices
from tests.support.small_data import few_held_out

USER = "user-004"


def simulated(artifacts: str | None = "perceptron", **settings: Any) -> SimulatedBus:
    """Simulate a round of ten users with one image each."""
    sources = {"artifacts": artifacts, "held_out": str(few_held_out())}
    file = resolve_choices({"users": 10, "images_per_user": 1, "rounds": 1, "sources": sources, **settings})
    return simulate("leak", file.config, file.sources, SimulationOptions(1, keeps_updates=True))


@cache
def plain() -> MemoryBus:
    return simulated().bus


@cache
def protected(noise: float) -> MemoryBus:
    return simulated(protection={"noise": noise, "force": True}).bus


async def audited(
    bus: MemoryBus, user: str | None = USER, number: int | None = None, noise: float | None = None
) -> Audit:
    return await audit_user(bus, await find_run(bus, "leak"), user, number, noise)


def changed(bus: MemoryBus, kind: type, user: str | None = None, **fields: object) -> MemoryBus:
    """Return a copy of a run in which events of this class, and of this user if there is one, have other fields."""
    events = [
        replace(stored, event=stored.event.model_copy(update={"data": data.model_copy(update=fields)}))
        if isinstance(data := stored.event.data, kind) and getattr(data, "user", None) == user
        else stored
        for stored in bus.log
    ]
    return bus_of(RecordingContent("leak", "all", events, dict(bus.objects.contents)))


def pixels_of(text: str) -> np.ndarray:
    return np.frombuffer(base64.b64decode(text), np.uint8).astype(float)


async def test_the_plain_update_of_one_image_gives_this_image_and_its_label():
    audit = await audited(plain())
    true, rebuilt = pixels_of(audit.images[0].pixels), pixels_of(audit.columns[0].pictures[0].pixels)
    assert np.abs(rebuilt * true.max() / 255 - true).max() <= 1
    assert audit.labels == (audit.images[0].label,)
    assert audit.has_leak
    assert "rebuilt 1 of the user's 1 image from the plain update" in audit.verdict


async def test_a_sum_still_leaks_and_noise_keeps_it_below_the_mean_image():
    audits = [await audited(plain(), f"user-{index:03}") for index in range(10)]
    assert sum(audit.columns[1].rebuilt for audit in audits) >= 3
    for audit in audits:
        assert audit.columns[2].origin == "computed: 10 updates, noise 0.5"
        assert audit.columns[2].pictures[0].correlation < audit.images[0].baseline
        assert (audit.columns[2].has_leak, audit.columns[2].false_alarms) == (False, 0)
    weak = await audited(plain(), noise=0.001)
    assert weak.columns[2].pictures[0].finding != "no match"
    assert weak.columns[2].correlation > 0.9
    assert ["hinders the model's learning" in " ".join(audit.notes) for audit in (audits[0], weak)] == [True, False]


async def test_a_protected_run_gives_nothing_and_the_audit_says_that_this_proves_nothing():
    audit = await audited(protected(0.5))
    masked, exact, noisy = audit.columns
    for column in masked, noisy:
        assert column.pictures[0].finding == "no match"
        assert column.pictures[0].correlation < audit.images[0].baseline
    assert (exact.pictures, noisy.origin) == ((), "recorded: 10 updates, noise 0.5")
    assert (audit.has_leak, audit.labels) == (False, None)
    assert audit.verdict.endswith(NO_PROOF_NOTE)


async def test_masks_without_noise_reveal_the_sum_that_the_audit_of_a_plain_run_computes():
    audit = await audited(protected(0))
    assert audit.columns[1].pictures == (await audited(plain())).columns[1].pictures
    assert [column.has_leak for column in audit.columns] == [False, True, False]
    assert "from the sum of the round" in audit.verdict


async def test_the_default_transformer_reveals_labels_but_no_pixels():
    audit = await audited(simulated(None, users=1, images_per_user=10).bus, None)
    assert (audit.columns, audit.images, audit.has_leak) == ((), (), True)
    assert audit.verdict.startswith("No pixels came out")
    assert "The head's bias reveals" in audit.verdict
    assert audit.verdict.endswith(NO_PROOF_NOTE)
    assert audit_picture(audit).startswith(b"\x89PNG")


async def test_a_later_round_with_compressed_updates_shows_its_best_images():
    bus = simulated(users=2, images_per_user=7, rounds=2, training={"encoding": "int8"}).bus
    audit = await audited(bus, "user-001", 2)
    assert (audit.round, len(audit.images)) == (2, MAX_SHOWN_IMAGES)
    assert audit.columns[0].rebuilt > 0
    assert "5 of 7 images that came out best" in audit.notes[0]


def test_the_best_of_many_blurred_pictures_is_no_leak():
    images = load_dataset(few_held_out()).images[:]
    own, others, strangers = images[:20], images[20:50], images[50:]
    blurred = np.random.default_rng(0).dirichlet(np.full(len(others), 0.3), 500) @ others.reshape(len(others), -1)
    matches, control = best_matches(blurred.reshape(-1, *own.shape[1:]).astype(np.float32), own, strangers)
    assert np.median([match.correlation - match.baseline for match in matches]) > 0.1
    matched, false_alarms = (sum(match.finding != "no match" for match in each) for each in (matches, control))
    assert not exceeds_chance(matched, len(own), false_alarms, len(strangers))
    assert exceeds_chance(1, 1, 10, 1000)
    assert not exceeds_chance(1, 20, 10, 1000)
    assert not exceeds_chance(0, 20, 0, 1000)
    assert exceeds_chance(300, 2000, 10, 100)


async def test_an_update_from_own_examples_is_neither_attacked_nor_added():
    update = next(each.event.data for each in plain().log if isinstance(each.event.data, UpdateSubmitted))
    bus = changed(
        plain(), UpdateSubmitted, "user-000", metrics=update.metrics.model_copy(update={"own_examples": True})
    )
    with pytest.raises(AuditRefusedError, match=r"user-000.*own examples"):
        await audited(bus, "user-000")
    del bus.objects.contents[update.update.sha256]
    audit = await audited(bus, None)
    assert (audit.user, audit.columns[1].origin) == ("user-001", "computed: 9 updates, no noise")


async def test_a_user_of_an_edge_site_is_neither_attacked_nor_added():
    dataset = await read_document(plain(), (await find_run(plain(), "leak")).dataset, RunDataset)
    first, *others = dataset.users
    at_edge = first.model_copy(update={"shard": first.shard.model_copy(update={"bucket": "site-clinic"})})
    ref = await put_document(plain().objects, dataset.model_copy(update={"users": (at_edge, *others)}))
    bus = changed(plain(), RunStarted, dataset=ref)
    with pytest.raises(AuditRefusedError, match="edge site"):
        await audited(bus, first.user)
    assert (await audited(bus)).columns[1].origin == "computed: 9 updates, no noise"


@pytest.mark.parametrize("engine", ["onnxruntime-web browser", "function train", "my-client native"])
async def test_a_protected_sum_with_an_update_that_may_be_from_own_examples_has_no_pictures(engine: str):
    update = next(each.event.data for each in protected(0).log if isinstance(each.event.data, UpdateSubmitted))
    metrics = update.metrics.model_copy(update={"platform": None})
    audit = await audited(changed(protected(0), UpdateSubmitted, "user-000", engine=engine, metrics=metrics))
    assert [(picture.finding, picture.pixels) for picture in audit.columns[1].pictures] == [("rebuilt", "")]
    assert any("withheld" in note for note in audit.notes)


async def test_a_run_with_a_table_is_refused_without_a_promise():
    manifest = await read_document(plain(), (await find_run(plain(), "leak")).artifacts, ArtifactManifest)
    rows = VectorSpec(architecture="table", values=784, classes=manifest.model.classes, parameters_total=1, licence="")
    ref = await put_document(plain().objects, manifest.model_copy(update={"model": rows}))
    with pytest.raises(AuditRefusedError, match="rebuilds only images") as refused:
        await audited(changed(plain(), RunStarted, artifacts=ref))
    assert "proves nothing" in refused.value.hint


async def test_missing_users_and_rounds_are_named():
    with pytest.raises(UpdateUnknownError, match="no user 'nobody'"):
        await audited(plain(), "nobody")
    with pytest.raises(UpdateUnknownError, match="no model of round 2"):
        await audited(plain(), USER, 2)
    left_out = changed(plain(), UpdateSubmitted, USER, base_model="0" * 64)
    with pytest.raises(UpdateUnknownError, match=f"round 1.*no update.*{USER}"):
        await audited(left_out, USER, 1)
    with pytest.raises(AuditRefusedError, match="omit --noise"):
        await audited(protected(0.5), noise=1)


async def test_the_limits_hold_at_their_edges(monkeypatch: pytest.MonkeyPatch):
    parameters = 101_770
    monkeypatch.setattr(privacy_audit, "MAX_PARAMETERS", parameters)
    monkeypatch.setattr(privacy_audit, "MAX_SUM_BYTES", 80 * (parameters + 3))
    assert (await audited(plain())).columns[1].pictures
    monkeypatch.setattr(privacy_audit, "MAX_SUM_BYTES", 80 * (parameters + 3) - 1)
    assert (await audited(plain())).columns[1].origin.startswith("not attacked")
    for limit, value in {"MAX_IMAGE_BYTES": 784, "MAX_EVENTS": 20, "MAX_PARAMETERS": parameters - 1}.items():
        with monkeypatch.context() as patched:
            patched.setattr(privacy_audit, limit, value)
            with pytest.raises(AuditRefusedError, match="the audit reads"):
                await audited(plain())


def test_the_command_writes_a_picture_or_json_and_names_the_option_that_records_enough(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.chdir(tmp_path)
    for include in ("all", "replay"):
        asyncio.run(record_run(plain(), "leak", Path(f"{include}.jsonl"), include=include))

    def command(*words: str) -> Any:
        return CliRunner().invoke(app, ["audit-privacy", *words])

    for _ in range(2):
        assert "1 of 1 rebuilt" in command("all.jsonl", "--user", USER).output
    with Image.open(f"all-{USER}.png") as picture:
        assert picture.width > 1000
    printed = json.loads(command("all.jsonl", "--json").output)
    assert printed["columns"][0]["pictures"] == [{"correlation": 1.0, "finding": "rebuilt"}]
    assert isinstance(missing := command("replay.jsonl").exception, ObjectMissingError)
    assert "--include all" in missing.hint
    Path("photo.png").write_text("not from fedbus")
    assert isinstance(command("all.jsonl", "-o", "photo.png").exception, FedbusError)
    assert command("all.jsonl", "--noise", "nan").exit_code == 2
