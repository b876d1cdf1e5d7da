"""The labeller agent on a real broker: the labels that it publishes, and the end of runs that it cannot label."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator
from pathlib import Path

import numpy as np
import pytest

from fedbus.agents.core.labels.label_file import LabelFile, match_raw_labels
from fedbus.agents.core.labels.simulated import simulated_labels
from fedbus.agents.core.labels.sources import image_digest
from fedbus.agents.core.schemas.events import Heartbeat, ImagesLabelled, RunFinished, RunStarted
from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.labeller import service
from fedbus.agents.labeller.label_file import write_label_file
from fedbus.agents.labeller.service import serve
from fedbus.agents.runtime import process
from fedbus.agents.runtime.bundled_files import DEFAULT_HELD_OUT_DATA, DEFAULT_USERS_DATA
from fedbus.bus.client import Bus
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import events_of, events_of_type
from fedbus.bus.schemas.values import Ref
from fedbus.data.dataset import DatasetManifest, ExampleEntry, load_dataset, write_dataset
from fedbus.data.user_dataset import decode_examples, encode_examples
from fedbus.preparing.checks.data_checks import DataMismatchError
from fedbus.requests.sources import RunObjects, RunSources
from fedbus.starting.begin import start_run
from tests.conftest import wait_for
from tests.support.builders import config
from tests.support.small_data import sources
from tests.unit.agents.labeller.label_server import COMPLETION_TOKENS, PROMPT_TOKENS, LabelServer, label_server


def labelling(users: int, images: int, **spec: object):
    return config(users=users).model_copy(
        update={"images_per_user": images, "labelling": LabellingSpec.model_validate(spec), "seed": 11}
    )


async def labels_of(bus: Bus, run: str) -> dict[str, ImagesLabelled]:
    found = {}
    async with bus.follow(events_of_type("images.labelled", run), live=False) as items:
        async for item in items:
            if isinstance(item, Stored):
                assert isinstance(item.event.data, ImagesLabelled)
                found[item.event.data.user] = item.event.data
    return found


async def all_labelled(bus: Bus, run: str, users: int) -> dict[str, ImagesLabelled] | None:
    found = await labels_of(bus, run)
    return found if len(found) == users else None


async def dataset_of(bus: Bus, started: RunStarted) -> RunDataset:
    return RunDataset.model_validate_json(await bus.objects.get(started.dataset))


async def ended(bus: Bus, run: str) -> RunFinished:
    stored = await wait_for(lambda: bus.find(events_of_type("run.finished", run)))
    assert isinstance(stored.event.data, RunFinished)
    return stored.event.data


async def test_the_provider_truth_gives_true_labels_with_random_errors(bus: Bus, unique_run: str):
    async with background(serve(bus, asyncio.Event())):
        started = await start_run(bus, unique_run, labelling(100, 20, error_rate=0.05), sources())
        found = await wait_for(lambda: all_labelled(bus, unique_run, 100))
    dataset = await dataset_of(bus, started)
    assert dataset.truth is not None
    truth = json.loads(await bus.objects.get(dataset.truth))
    wrong = sum(a != b for user, labelled in found.items() for a, b in zip(labelled.labels, truth[user], strict=True))
    assert 60 <= wrong <= 140
    user = dataset.users[7]
    assert found[user.user].shard == user.shard
    assert found[user.user].labels == simulated_labels(truth[user.user], 10, error_rate=0.05, seed=11, user=user.user)
    assert found[user.user].provider == "truth"


@pytest.mark.parametrize("which", ["users", "held_out"])
async def test_images_without_a_label_are_named_and_no_run_starts(
    bus: Bus, unique_run: str, tmp_path: Path, which: str
):
    sample = load_dataset(DEFAULT_USERS_DATA)
    facts = DatasetManifest.model_validate({**sample.manifest.model_dump(), "images": (), "parts": ()})
    entries = [ExampleEntry(id=f"{at}", source=f"bags/{at}.png", label="bag" if at % 4 else None) for at in range(40)]
    write_dataset(tmp_path / "some", facts, entries, sample.images[:40])
    sources = RunSources(**{"held_out": DEFAULT_HELD_OUT_DATA, which: tmp_path / "some"})
    with pytest.raises(DataMismatchError, match=r"without one: bags/0\.png, bags/4\.png") as raised:
        await start_run(bus, unique_run, labelling(2, 5), sources)
    assert ("bags/12.png" in raised.value.message) == (which == "held_out")
    assert raised.value.message.endswith("more") == (which == "held_out")
    assert await bus.find(events_of_type("run.started", unique_run)) is None
    if which == "users":
        # Images that a model labels need no label, and images without a user are ignored.
        await start_run(bus, unique_run, labelling(2, 5, provider="openai"), sources)


async def test_a_dataset_with_a_repeated_user_starts_no_run(bus: Bus, unique_run: str):
    good = await start_run(bus, f"{unique_run}-source", labelling(2, 2), sources())
    dataset = await dataset_of(bus, good)
    twice = dataset.model_copy(update={"users": dataset.users[:1] * 2})
    ref = await bus.objects.put(twice.model_dump_json().encode())
    objects = {"dataset": ref.name, "artifacts": good.artifacts.name, "base_model": good.base_model.name}
    with pytest.raises(DataMismatchError, match="user user-000 is named more than once"):
        await start_run(bus, unique_run, good.config, RunObjects(**objects))
    assert await bus.find(events_of_type("run.started", unique_run)) is None


async def test_users_keep_their_labels_if_the_run_is_delivered_again(bus: Bus, unique_run: str):
    started = await start_run(bus, unique_run, labelling(4, 3, error_rate=0.0), sources())
    user = (await dataset_of(bus, started)).users[2]
    before = ImagesLabelled(run=unique_run, user=user.user, shard=user.shard, labels=(None, 1, 2), provider="by-hand")
    await bus.publish(before)
    async with background(serve(bus, asyncio.Event())):
        found = await wait_for(lambda: all_labelled(bus, unique_run, 4))
    assert found.pop(user.user) == before
    assert {labels.provider for labels in found.values()} == {"truth"}


async def test_recorded_answers_are_matched_and_others_dropped(
    bus: Bus, unique_run: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    started = await start_run(bus, unique_run, labelling(2, 3, provider="recorded"), sources())
    first, second = (await dataset_of(bus, started)).users
    images, _ = decode_examples(await bus.objects.get(second.shard))
    file = tmp_path / "labels.json"
    by_image = {
        image_digest(image): labelled for image, labelled in zip(images, ("Sneakers", None, "a coat"), strict=True)
    }
    file.write_text(json.dumps({first.user: ["Bag", "I don't know", None], **by_image}))
    monkeypatch.setenv("FEDBUS_LABELS_FILE", str(file))
    async with background(serve(bus, asyncio.Event())):
        found = await wait_for(lambda: all_labelled(bus, unique_run, 2))
    assert found[first.user].labels == (8, None, None)
    assert [image.reason for image in found[first.user].dropped] == ["unknown", "unknown"]
    assert found[second.user].labels == (7, None, 4)


def label_file(data: Path, out: Path) -> LabelFile:
    """Write the file of ``fedbus data labels run`` for a dataset, with an invalid answer about the second image."""
    loaded = load_dataset(data)
    ids = [entry.id for entry in loaded.manifest.entries]
    answers = {id_: loaded.classes[label] for id_, label in zip(ids, loaded.labels, strict=True)}
    file = match_raw_labels({**answers, ids[1]: "zeppelin"}, loaded.classes, threshold=88)
    file.images = dict(zip(ids, map(image_digest, loaded.images), strict=True))
    write_label_file(file, out)
    return file


async def test_the_file_of_labels_run_can_be_used_unchanged(
    bus: Bus, unique_run: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    path = tmp_path / "labels.json"
    file = label_file(DEFAULT_USERS_DATA, path)
    file.settle(next(iter(file.images)), "bag")
    write_label_file(file, path)
    monkeypatch.setenv("FEDBUS_LABELS_FILE", str(path))
    async with background(serve(bus, asyncio.Event())):
        started = await start_run(bus, unique_run, labelling(3, 4, provider="recorded"), sources())
        found = await wait_for(lambda: all_labelled(bus, unique_run, 3))
    dataset = await dataset_of(bus, started)
    assert dataset.truth is not None
    truth = json.loads(await bus.objects.get(dataset.truth))
    expected = [truth[user.user] for user in dataset.users]
    expected[0][:2] = [dataset.classes.index("bag"), None]
    assert [list(found[user.user].labels) for user in dataset.users] == expected
    (dropped,) = found[dataset.users[0].user].dropped
    assert (dropped.index, dropped.reason, dropped.answer) == (1, "not_a_class", "zeppelin")


async def test_a_label_file_that_does_not_cover_the_users_ends_the_run_and_says_so(
    bus: Bus, unique_run: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    path = tmp_path / "labels.json"
    label_file(DEFAULT_HELD_OUT_DATA, path)
    monkeypatch.setenv("FEDBUS_LABELS_FILE", str(path))
    async with background(serve(bus, asyncio.Event())):
        await start_run(bus, unique_run, labelling(1, 3, provider="recorded"), sources())
        finished = await ended(bus, unique_run)
    assert finished.status == "failed"
    assert "does not have 3 of the 3 images of user-000" in finished.reason
    assert "fedbus data labels run" in finished.reason


async def test_a_run_without_a_labels_file_fails_and_the_reason_names_the_variable(bus: Bus, unique_run: str):
    async with background(serve(bus, asyncio.Event())):
        await start_run(bus, unique_run, labelling(2, 2, provider="recorded"), sources())
        finished = await ended(bus, unique_run)
    assert finished.status == "failed"
    assert "FEDBUS_LABELS_FILE" in finished.reason


async def test_a_malformed_truth_object_ends_its_run_and_the_next_run_is_labelled(bus: Bus, unique_run: str):
    good = await start_run(bus, f"{unique_run}-source", labelling(2, 2), sources())
    dataset = await dataset_of(bus, good)
    damaged = dataset.model_copy(update={"truth": await bus.objects.put(b'{"user-000": [99, 0]}')})
    ref = await bus.objects.put(damaged.model_dump_json().encode())
    async with background(serve(bus, asyncio.Event())):
        await bus.publish(good.model_copy(update={"run": unique_run, "dataset": ref}))
        finished = await ended(bus, unique_run)
        await wait_for(lambda: all_labelled(bus, good.run, 2))
    assert "truth" in finished.reason


@pytest.mark.parametrize("hostile", ["many labels", "many images", "no shard", "no truth", "no bytes", "same user"])
async def test_a_run_that_cannot_be_labelled_ends_and_the_labeller_goes_on(
    bus: Bus, unique_run: str, hostile: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    good = await start_run(bus, f"{unique_run}-source", labelling(2, 2), sources())
    dataset = await dataset_of(bus, good)
    (tmp_path / "labels.json").write_text(json.dumps({"user-000": ["bag"] * 50_001, "user-001": ["bag"] * 2}))
    monkeypatch.setenv("FEDBUS_LABELS_FILE", str(tmp_path / "labels.json"))
    first, second = dataset.users
    provider = "truth"
    if hostile == "many labels":
        content = json.dumps({user.user: [0] * 50_001 for user in dataset.users}).encode()
        dataset = dataset.model_copy(update={"truth": await bus.objects.put(content)})
    elif hostile == "no truth":
        gone = Ref(name="sha256-" + "ab" * 32, sha256="ab" * 32, size=9)
        dataset = dataset.model_copy(update={"truth": gone})
    elif hostile == "same user":
        dataset = dataset.model_copy(update={"users": (first, first)})
    else:
        provider = "recorded"
        content = encode_examples(np.zeros((50_001, 2, 2, 1), np.uint8)) if hostile == "many images" else b"garbage"
        shard = await bus.objects.put(content)
        if hostile == "no bytes":
            shard = shard.model_copy(update={"size": 0})
        users = (first.model_copy(update={"shard": shard}), second)
        dataset = dataset.model_copy(update={"users": users})
    ref = await bus.objects.put(dataset.model_dump_json().encode())
    config = labelling(2, 2, provider=provider)
    async with background(serve(bus, asyncio.Event())):
        await bus.publish(good.model_copy(update={"run": unique_run, "dataset": ref, "config": config}))
        finished = await ended(bus, unique_run)
        await wait_for(lambda: all_labelled(bus, good.run, 2))
    assert finished.status == "failed"
    assert finished.reason.startswith("labelling: ")


def api(monkeypatch: pytest.MonkeyPatch, server: LabelServer, folder: Path) -> None:
    monkeypatch.setenv("OPENAI_API_KEY", "key")
    monkeypatch.setenv("OPENAI_BASE_URL", server.url)
    monkeypatch.setenv("FEDBUS_LABELLER_SEES_ALL_IMAGES", "1")
    monkeypatch.setenv("FEDBUS_LABELLER_CACHE", str(folder / "labels.sqlite"))
    monkeypatch.setenv("FEDBUS_LABELLER_MAX_BACKOFF_S", "0.05")


async def test_a_model_labels_a_run_and_the_events_have_its_tokens(
    bus: Bus, unique_run: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    with label_server("bag", "sneaker", "no such thing") as server:
        api(monkeypatch, server, tmp_path)
        server.script.extend(["429 0.1", "500"])
        async with background(serve(bus, asyncio.Event())):
            started = await start_run(bus, unique_run, labelling(3, 7, provider="openai", model="gpt-4o"), sources())
            found = await wait_for(lambda: all_labelled(bus, unique_run, 3))
    dataset = await dataset_of(bus, started)
    for user in dataset.users:
        labelled = found[user.user]
        pixels = decode_examples(await bus.objects.get(user.shard))[0].reshape(7, -1)[:, 0]
        assert labelled.labels == tuple((8, 7, None)[pixel % 3] for pixel in pixels)
        assert [image.index for image in labelled.dropped] == [
            index for index, pixel in enumerate(pixels) if pixel % 3 == 2
        ]
        assert (labelled.provider, labelled.model) == ("openai", "gpt-4o")
        assert (labelled.prompt_tokens, labelled.completion_tokens) == (2 * PROMPT_TOKENS, 2 * COMPLETION_TOKENS)


async def test_a_restarted_labeller_continues_where_it_stopped(
    bus: Bus, unique_run: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(service, "ACK_WAIT_S", 1.0)
    with label_server("bag", "sneaker") as server:
        api(monkeypatch, server, tmp_path)
        server.script.extend(["answer", "answer", "answer", "hang"])
        spec = {"provider": "openai", "concurrency": 1, "images_per_request": 2}
        async with background(serve(bus, asyncio.Event())):
            await start_run(bus, unique_run, labelling(3, 4, **spec), sources())
            await wait_for(lambda: len(server.requests) == 4)
        assert len(await labels_of(bus, unique_run)) == 1
        async with background(serve(bus, asyncio.Event())):
            found = await wait_for(lambda: all_labelled(bus, unique_run, 3))
    assert len(server.requests) == 7
    assert {labels.prompt_tokens for labels in found.values()} == {2 * PROMPT_TOKENS}


async def test_a_second_labeller_helps_with_a_slow_run(
    bus: Bus, unique_run: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(service, "HELP_AFTER_S", 0.0)
    users = 6
    with label_server("bag", "sneaker") as server:
        api(monkeypatch, server, tmp_path)
        server.script.append("hang")
        spec = {"provider": "openai", "concurrency": 1, "images_per_request": 4}
        async with background(serve(bus, asyncio.Event())):
            await start_run(bus, unique_run, labelling(users, 4, **spec), sources())
            await wait_for(lambda: len(server.requests) == 1)
            async with background(serve(bus, asyncio.Event())):
                await wait_for(lambda: all_labelled(bus, unique_run, users))
            server.released.set()
            await start_run(bus, f"{unique_run}-next", labelling(1, 4), sources())
            await wait_for(lambda: all_labelled(bus, f"{unique_run}-next", 1))
    # Both labellers sent the request that got no answer, and the first one repeated it.
    assert len(server.requests) == users + 2


async def test_nobody_is_asked_on_for_a_run_that_was_cancelled(
    bus: Bus, unique_run: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    with label_server("bag", "sneaker") as server:
        api(monkeypatch, server, tmp_path)
        server.script.extend(["answer", "held"])
        spec = {"provider": "openai", "concurrency": 1, "images_per_request": 4}
        async with background(serve(bus, asyncio.Event())):
            await start_run(bus, unique_run, labelling(30, 4, **spec), sources())
            await wait_for(lambda: len(server.requests) == 2)
            await bus.publish(RunFinished(run=unique_run, status="cancelled", rounds=0))
            server.released.set()
            await wait_for(lambda: all_labelled(bus, unique_run, 2))
            # The next run is labelled, and the cancelled one is not.
            await start_run(bus, f"{unique_run}-next", labelling(3, 4, **spec), sources())
            await wait_for(lambda: all_labelled(bus, f"{unique_run}-next", 3))
    assert len(await labels_of(bus, unique_run)) == 2


async def delays_of(bus: Bus, run: str) -> AsyncIterator[str]:
    """Yield the run's delay from each heartbeat, or an empty text."""
    async with bus.subscribe_live(Heartbeat) as beats:
        async for beat in beats:
            assert isinstance(beat, Heartbeat)
            yield str(beat.state.get(f"delay {run}", ""))


async def test_heartbeats_give_the_reason_while_the_labeller_waits_for_the_api(
    bus: Bus, unique_run: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(process, "HEARTBEAT_S", 0.05)
    with label_server("bag", "sneaker") as server:
        api(monkeypatch, server, tmp_path)
        server.always = "429 600"
        async with background(serve(bus, asyncio.Event())), process.sending_heartbeats(bus, "labeller"):
            await start_run(bus, unique_run, labelling(2, 4, provider="openai"), sources())
            async with asyncio.timeout(30), contextlib.aclosing(delays_of(bus, unique_run)) as delays:
                assert await anext(delay async for delay in delays if delay) == (
                    "the label API asks to wait 600 s: rate limit reached"
                )
                # The wait ends with the run instead of after ten minutes.
                await bus.publish(RunFinished(run=unique_run, status="cancelled", rounds=0))
                assert await anext(delay async for delay in delays if not delay) == ""


async def test_a_run_without_an_api_key_fails_and_the_reason_names_the_variable(
    bus: Bus, unique_run: str, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.delenv("OPENAI_API_KEY", raising=False)
    async with background(serve(bus, asyncio.Event())):
        await start_run(bus, unique_run, labelling(2, 2, provider="openai"), sources())
        finished = await ended(bus, unique_run)
    assert "OPENAI_API_KEY" in finished.reason


async def test_stopping_ends_the_agent_while_it_waits_for_runs(bus: Bus, unique_run: str):
    stop = asyncio.Event()
    serving = asyncio.create_task(serve(bus, stop))
    await start_run(bus, unique_run, labelling(1, 1), sources())
    await wait_for(lambda: all_labelled(bus, unique_run, 1))
    stop.set()
    async with asyncio.timeout(5):
        await serving
    assert len(await labels_of(bus, unique_run)) == 1
    async with bus.follow(events_of(unique_run), live=False) as items:
        kinds = [item.event.data.TYPE async for item in items if isinstance(item, Stored)]
    assert kinds == ["run.started", "images.labelled"]


def test_the_digest_of_an_image_depends_only_on_its_pixels():
    image = np.arange(12, dtype=np.uint8).reshape(2, 2, 3)
    assert image_digest(image) == image_digest(np.asfortranarray(image)) != image_digest(image + 1)
