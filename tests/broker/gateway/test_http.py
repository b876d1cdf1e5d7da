"""The gateway over HTTP: dashboard, objects, runs and metrics, and which requests it refuses."""

from __future__ import annotations

import hashlib
import json
import re
import socket
from pathlib import Path

import httpx2
import numpy as np
import pytest
from websockets.asyncio.client import connect
from websockets.exceptions import InvalidStatus

from fedbus.agents.core.schemas.events import RoundStarted, RunFinished, TaskAssigned
from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.agents.gateway.service import running_gateway
from fedbus.bus.client import Bus
from fedbus.bus.errors import BrokerUnavailableError, HostUnusableError, PortTakenError
from fedbus.bus.objects.bucket import meta_subject
from fedbus.dashboard.routes import with_dashboard
from fedbus.data.tables.schema import ClassLabel, Scaling, TableSchema
from fedbus.data.user_dataset import encode_examples
from tests.broker.gateway.conftest import (
    JOIN,
    LABELS,
    Gateway,
    feed,
    granted,
    readiness,
    reading,
    serving,
    talking,
    update,
)
from tests.conftest import wait_for
from tests.support.builders import config, labelled, run_started
from tests.support.downloads import download

DATA = bytes(range(256)) * 5_000


async def test_an_object_is_served_with_its_digest_as_etag(gateway: Gateway, http: httpx2.AsyncClient) -> None:
    ref = await gateway.bus.objects.put(DATA)
    answer = await http.get(f"/objects/{ref.sha256}")
    assert (answer.status_code, answer.content) == (200, DATA)
    assert answer.headers["etag"] == f'"{ref.sha256}"'
    assert "immutable" in answer.headers["cache-control"]
    again = await http.get(f"/objects/{ref.sha256}", headers={"If-None-Match": answer.headers["etag"]})
    assert (again.status_code, again.content) == (304, b"")
    head = await http.head(f"/objects/{ref.sha256}")
    assert (head.headers["content-length"], head.content) == (str(len(DATA)), b"")


async def test_parts_are_served_within_their_shared_object(gateway: Gateway, http: httpx2.AsyncClient) -> None:
    contents = [b"first update", b"second update"]
    digests = [hashlib.sha256(content).hexdigest() for content in contents]
    first, second = await gateway.bus.objects.put_parts(contents, digests=digests)

    assert first.object_sha256 == second.object_sha256
    assert [await download(http, first), await download(http, second)] == contents


@pytest.mark.parametrize(
    ("header", "first", "end"),
    [
        ("bytes=0-0", 0, 1),
        ("bytes=1000000-", 1_000_000, len(DATA)),
        ("bytes=524287-524289", 524_287, 524_290),
        ("bytes=-10", len(DATA) - 10, len(DATA)),
        (f"bytes=5-{len(DATA) + 100}", 5, len(DATA)),
    ],
)
async def test_a_range_is_served(gateway: Gateway, http: httpx2.AsyncClient, header: str, first: int, end: int) -> None:
    ref = await gateway.bus.objects.put(DATA)
    answer = await http.get(f"/objects/{ref.sha256}", headers={"Range": header})
    assert answer.status_code == 206
    assert answer.content == DATA[first:end]
    assert answer.headers["content-range"] == f"bytes {first}-{end - 1}/{len(DATA)}"


@pytest.mark.parametrize(
    "wrong", [{"deleted": True}, {"size": 7}, {"nuid": "nowhere"}, {"headers": {"media-type": ["\n"]}}]
)
async def test_an_object_is_served_although_a_later_entry_describes_it_wrongly(
    gateway: Gateway, http: httpx2.AsyncClient, wrong: dict[str, object]
) -> None:
    objects = gateway.bus.objects
    ref = await objects.put(DATA)
    (meta,) = await objects.bucket.candidates(ref.name)
    await gateway.bus.connection.js.publish(meta_subject(ref.name), json.dumps(meta.model_dump() | wrong).encode())
    part = await http.get(f"/objects/{ref.sha256}", headers={"Range": "bytes=-10"})
    assert (part.status_code, part.content) == (206, DATA[-10:])
    whole = await http.get(f"/objects/{ref.sha256}")
    assert (whole.status_code, whole.content) == (200, DATA)


async def test_a_range_after_the_end_is_refused(gateway: Gateway, http: httpx2.AsyncClient) -> None:
    ref = await gateway.bus.objects.put(DATA)
    answer = await http.get(f"/objects/{ref.sha256}", headers={"Range": f"bytes={len(DATA)}-"})
    assert answer.status_code == 416


@pytest.mark.parametrize("name", ["0" * 64, "0" * 63, "..%2f..%2fetc%2fpasswd", "%2e%2e", "sha256-" + "0" * 64])
async def test_invalid_object_names_are_not_found(http: httpx2.AsyncClient, name: str) -> None:
    assert (await http.get(f"/objects/{name}")).status_code == 404


async def test_held_out_images_true_labels_and_the_dataset_document_are_secret(
    gateway: Gateway, http: httpx2.AsyncClient
) -> None:
    assert gateway.dataset.truth is not None
    secret = (gateway.started.dataset, gateway.dataset.held_out, gateway.dataset.truth)
    assert [(await http.get(f"/objects/{ref.sha256}")).status_code for ref in secret] == [404] * 3
    shard = gateway.dataset.users[0].shard
    assert (await http.get(f"/objects/{shard.sha256}")).status_code == 200


async def test_finished_runs_are_listed_and_their_secret_objects_stay_secret_after_a_restart(
    bus: Bus, tmp_path: Path
) -> None:
    """The gateway assigns tasks of open runs immediately, and reads finished runs in the background."""
    shown = await bus.objects.put(b"an old model")
    runs = {f"old-{number:02}": await bus.objects.put(b"old secret %d" % number) for number in range(60)}
    for run, secret in runs.items():
        dataset = RunDataset(classes=("a", "b"), users=(UserShard(user="u0", shard=shown),), held_out=secret)
        ref = await bus.objects.put(dataset.model_dump_json().encode())
        await bus.publish(run_started(config()).model_copy(update={"run": run, "dataset": ref}))
        await bus.publish(RunFinished(run=run, status="completed", rounds=1, final_model=shown))
    async with serving(bus, tmp_path) as gateway, httpx2.AsyncClient(base_url=gateway.url, timeout=30) as http:

        async def status(digest: str) -> int:
            answers: list[int] = []

            async def decided() -> bool:
                answers.append((await http.get(f"/objects/{digest}")).status_code)
                return answers[-1] != 503

            await wait_for(decided)
            return answers[-1]

        assert [await status(ref.sha256) for ref in (gateway.dataset.held_out, *runs.values())] == [404] * 61
        assert [await status(ref.sha256) for ref in (shown, gateway.base, gateway.dataset.users[0].shard)] == [200] * 3
        listed = (await http.get("/runs")).json()
        assert [run["run"] for run in listed] == [*runs, "shop"]
        assert {run["status"] for run in listed[:-1]} == {"completed"}
        # No client gets a late task of a finished run.
        late = TaskAssigned(run="old-00", round=1, user="u0", shard=shown, labels=LABELS, spec=shown, seed=1)
        await bus.publish(late)
        (task,) = await gateway.assign("u0")
        async with talking(gateway) as talk:
            assert (await talk.task()).task == task


async def test_clients_can_read_how_a_runs_values_were_made_and_standardised(bus: Bus, tmp_path: Path) -> None:
    scaling = Scaling(mean=(171.5, 67.0), deviation=(9.5, 12.0), columns=("Größe", "weight"))
    held_out = await bus.objects.put(b"held out")
    dataset = RunDataset(classes=("a", "b"), users=(UserShard(user="u0", shard=held_out),), held_out=held_out)
    schema = TableSchema(columns=(), label=ClassLabel(name="ill", classes=("a", "b")))
    for run, known, table in (("old", scaling, None), ("table", scaling, schema), ("plain", None, None)):
        described = dataset.model_copy(update={"scaling": known, "table": table})
        ref = await bus.objects.put(described.model_dump_json().encode())
        await bus.publish(run_started(config()).model_copy(update={"run": run, "dataset": ref}))
    await bus.publish(RunFinished(run="old", status="failed", rounds=0))
    async with serving(bus, tmp_path, join_token=JOIN) as gateway:
        async with reading(gateway, await granted(bus, "train")) as http:
            scaled, described = scaling.model_dump(mode="json"), schema.model_dump(mode="json")
            for path, expected in (
                ("standardisation", [scaled, scaled, None, None]),
                ("schema", [None, described, None, None]),
            ):
                runs = ("old", "table", "plain", "unknown")
                assert [(await http.get(f"/runs/{run}/{path}")).json() for run in runs] == expected
        async with reading(gateway, await granted(bus, "watch")) as http:
            for path in ("standardisation", "schema"):
                assert (await http.get(f"/runs/table/{path}")).status_code == 403


async def test_a_run_does_not_count_as_unknown_while_the_broker_fails(bus: Bus, tmp_path: Path, monkeypatch) -> None:
    async def fail(*_: object) -> None:
        raise BrokerUnavailableError("no answer from nats://inner")

    async with (
        serving(bus, tmp_path, join_token=JOIN) as gateway,
        reading(gateway, await granted(bus, "admin")) as http,
    ):
        assert (await http.get("/runs/no name/schema")).json() is None
        monkeypatch.setattr(type(bus), "find", fail)
        for path in ("standardisation", "schema", "events"):
            response = await http.get(f"/runs/table/{path}")
            assert (response.status_code, response.headers["Retry-After"]) == (503, "1")
            assert response.text == "the gateway cannot reach its broker [broker_unavailable]\n"


async def test_true_classes_are_served_only_to_trainers_of_a_run_that_falsifies_labels(
    bus: Bus, tmp_path: Path
) -> None:
    truth = await bus.objects.put(b'{"u0": [1, 0]}')
    dataset = RunDataset(classes=("a", "b"), users=(UserShard(user="u0", shard=truth),), held_out=truth, truth=truth)
    ref = await bus.objects.put(dataset.model_dump_json().encode())
    runs = {"noisy": LabellingSpec(), "exact": LabellingSpec(error_rate=0), "asked": LabellingSpec(provider="openai")}
    for run, labelling in runs.items():
        started = run_started(config().model_copy(update={"labelling": labelling}))
        await bus.publish(started.model_copy(update={"run": run, "dataset": ref}))
    async with serving(bus, tmp_path, join_token=JOIN) as gateway:
        async with reading(gateway, await granted(bus, "train")) as http:
            assert [(await http.get(f"/runs/{run}/truth")).json() for run in runs] == [{"u0": [1, 0]}, {}, {}]
        async with reading(gateway, await granted(bus, "watch")) as http:
            assert (await http.get("/runs/noisy/truth")).status_code == 403


async def test_a_labelled_run_is_listed_as_waiting_until_its_first_round(
    gateway: Gateway, http: httpx2.AsyncClient
) -> None:
    async def status() -> str:
        (listed,) = (await http.get("/runs")).json()
        return str(listed["status"])

    async def becomes(expected: str) -> None:
        async def has_status() -> bool:
            return await status() == expected

        await wait_for(has_status)

    assert await status() == "labelling"
    users = [f"u{number}" for number in range(gateway.started.users)]
    for user in users:
        await gateway.bus.publish(labelled(user).model_copy(update={"run": "shop"}))
    await becomes("waiting")
    await gateway.bus.publish(RoundStarted(run="shop", round=1))
    await becomes("running")


@pytest.mark.parametrize("when", ["before the gateway starts", "while it runs"])
async def test_an_object_that_a_run_needs_is_served_although_another_run_declares_it_secret(
    bus: Bus, tmp_path: Path, when: str
) -> None:
    shard = await bus.objects.put(encode_examples(np.arange(48, dtype=np.uint8).reshape(3, 4, 4, 1)))
    file = await bus.objects.put(b"a file of the model")
    manifest = await bus.objects.put(json.dumps({"files": {"training": file.model_dump()}}).encode())
    base, hidden = await bus.objects.put(bytes(400)), await bus.objects.put(b"held out")
    dataset = RunDataset(classes=("a", "b"), users=(UserShard(user="u0", shard=shard),), held_out=hidden)
    needed = (shard, file, manifest, base)

    async def start(run: str, body: RunDataset) -> None:
        ref = await bus.objects.put(body.model_dump_json().encode())
        fields = {"run": run, "dataset": ref, "artifacts": manifest, "base_model": base}
        await bus.publish(run_started(config()).model_copy(update=fields))

    async def publish_greedy_runs() -> None:
        for number, ref in enumerate(needed):
            await start(f"greedy-{number}", dataset.model_copy(update={"held_out": ref, "truth": ref}))
            await bus.publish(RunFinished(run=f"greedy-{number}", status="failed", rounds=0))

    if when == "before the gateway starts":
        await publish_greedy_runs()
    await start("honest", dataset)
    async with serving(bus, tmp_path) as gateway, httpx2.AsyncClient(base_url=gateway.url, timeout=30) as http:
        await readiness(http)
        if when == "while it runs":
            await publish_greedy_runs()
        last = await bus.publish(RoundStarted(run="honest", round=1))
        async with feed(http, f"/runs/honest/events?since={last.sequence - 1}") as messages:
            # When the feed returns this event, the gateway has read all earlier ones.
            await anext(messages)
        # The gateway returns the list only after it has read the finished runs.
        assert len((await http.get("/runs")).json()) == len(needed) + 2
        assert [(await http.get(f"/objects/{ref.sha256}")).status_code for ref in needed] == [200] * len(needed)
        assert (await http.get(f"/objects/{hidden.sha256}")).status_code == 404


async def test_no_client_can_read_held_out_images_or_true_labels(gateway: Gateway, http: httpx2.AsyncClient) -> None:
    assert gateway.dataset.truth is not None
    shard = gateway.dataset.users[0].shard
    for secret in (gateway.dataset.held_out, gateway.dataset.truth):
        assert (await http.get(f"/objects/{secret.sha256}")).status_code in (403, 404)
    assert (await http.get(f"/objects/{shard.sha256}")).status_code == 200


@pytest.mark.parametrize("path", ["/", "/runs", "/objects/" + "0" * 64, "/healthz"])
async def test_every_response_has_the_security_headers(http: httpx2.AsyncClient, path: str) -> None:
    headers = (await http.get(path)).headers
    assert "script-src 'self'" in headers["content-security-policy"]
    assert headers["x-content-type-options"] == "nosniff"
    assert headers["cross-origin-opener-policy"] == "same-origin"
    assert headers["cross-origin-embedder-policy"] == "require-corp"


async def test_cross_origin_isolation_can_be_disabled(bus: Bus, tmp_path: Path) -> None:
    async with serving(bus, tmp_path, isolation=False) as gateway, httpx2.AsyncClient() as http:
        assert "cross-origin-opener-policy" not in (await http.get(f"{gateway.url}/healthz")).headers


async def test_a_missing_dashboard_is_explained(http: httpx2.AsyncClient) -> None:
    answer = await http.get("/")
    assert answer.status_code == 503
    assert "npm run build" in answer.text


async def test_health_and_metrics(gateway: Gateway, http: httpx2.AsyncClient) -> None:
    assert (await http.get("/healthz")).text == "ok\n"
    await gateway.assign("u0")
    async with talking(gateway) as talk:
        assignment = await talk.task()
        metrics = (await http.get("/metrics")).text
        assert "fedbus_gateway_clients 1.0" in metrics
        assert "fedbus_gateway_leases 1.0" in metrics
        assert 'fedbus_unacknowledged{consumer="gateway"} 1.0' in metrics
        assert "fedbus_dead_letters 0.0" in metrics
        for name in ("task_requests", "rejections_unrecorded_total"):
            assert f"fedbus_gateway_{name} 0.0" in metrics
        await talk.upload(assignment.lease, update())
        metrics = (await http.get("/metrics")).text
        assert "fedbus_gateway_accepted_total 1.0" in metrics
        (uploaded,) = re.findall(r"^fedbus_gateway_uploaded_bytes_total (.+)$", metrics, re.MULTILINE)
        assert float(uploaded) == len(update())
    (listed,) = (await http.get("/runs")).json()
    assert (listed["run"], listed["status"]) == ("shop", "running")


async def test_a_page_of_another_origin_cannot_connect(gateway: Gateway) -> None:
    with pytest.raises(InvalidStatus):
        async with connect(gateway.socket_url, origin="https://elsewhere.example"):  # type: ignore[arg-type]
            pass


async def test_a_page_of_the_gateways_own_origin_can_connect(gateway: Gateway) -> None:
    async with talking(gateway, origin=gateway.url) as talk:
        assert talk.socket.state.name == "OPEN"


async def test_a_port_in_use_is_reported(gateway: Gateway) -> None:
    with socket.socket() as holder:
        holder.bind(("127.0.0.1", 0))
        holder.listen()
        port = holder.getsockname()[1]
        settings = gateway.settings.model_copy(update={"port": port})
        with pytest.raises(PortTakenError, match=str(port)) as taken:
            async with running_gateway(gateway.bus, settings, with_dashboard):
                pass
    assert "FEDBUS_GATEWAY_PORT" in taken.value.hint


async def test_an_address_of_another_machine_is_reported(gateway: Gateway) -> None:
    settings = gateway.settings.model_copy(update={"host": "192.0.2.7"})
    with pytest.raises(HostUnusableError, match=r"192\.0\.2\.7"):
        await running_gateway(gateway.bus, settings, with_dashboard).__aenter__()


OWN = ("localhost", "LOCALHOST.:8700", "127.0.0.1:1", "[::1]:8700", "192.0.2.7", "fl.example:443")
FOREIGN = (
    "attacker.example",
    "attacker.example:8700",
    "localhost.attacker.example",
    "127.0.0.1.attacker.example",
    "::x",
    "$(id).example",
    "attacker.example" * 200,
)
MAX_RESPONSE = 400
"""Characters of the response to a request for a foreign host, even if its name is long."""


async def test_only_the_gateways_own_host_names_are_served(bus: Bus, tmp_path: Path) -> None:
    async with serving(bus, tmp_path, hosts=("fl.example",)) as gateway, httpx2.AsyncClient() as http:
        for host in OWN:
            assert (await http.get(f"{gateway.url}/healthz", headers={"Host": host})).status_code == 200
        for host in FOREIGN:
            answer = await http.get(f"{gateway.url}/healthz", headers={"Host": host})
            assert (answer.status_code, "[host]" in answer.text) == (421, True)
            assert "FEDBUS_GATEWAY_HOSTS" in answer.text
            assert "HOSTS=$" not in answer.text
            assert len(answer.text) < MAX_RESPONSE
        answer = await http.get(f"{gateway.url}/healthz", headers={"Host": "hub.example.test:8700"})
        assert "FEDBUS_GATEWAY_HOSTS=hub.example.test fedbus up" in answer.text
        address, port = gateway.url.removeprefix("http://").split(":")
        with pytest.raises(InvalidStatus, match="421"):
            async with connect("ws://attacker.example/ws", host=address, port=int(port)):
                pass


async def test_every_host_name_is_served_while_clients_need_a_token(bus: Bus, tmp_path: Path) -> None:
    async with serving(bus, tmp_path, join_token="secret") as gateway, httpx2.AsyncClient() as http:
        behind_proxy = {"Host": "fedbus.example.org"}
        assert (await http.get(f"{gateway.url}/healthz", headers=behind_proxy)).status_code == 200
        assert (await http.get(f"{gateway.url}/runs", headers=behind_proxy)).status_code == 401
        with_token = behind_proxy | {"Authorization": "Bearer secret"}
        assert (await http.get(f"{gateway.url}/runs", headers=with_token)).status_code == 200


@pytest.mark.parametrize("path", ["/", "/runs", "/runs/shop/events", "/clients", "/metrics", "/healthz", "/nowhere"])
async def test_other_methods_are_refused(http: httpx2.AsyncClient, path: str) -> None:
    for method in (*(() if path == "/runs" else ("POST",)), "PUT", "DELETE", "PATCH", "OPTIONS", "TRACE", "BREW"):
        answer = await http.request(method, path)
        allowed = "GET, HEAD, POST" if path == "/runs" else "GET, HEAD"
        assert (answer.status_code, answer.headers["allow"]) == (405, allowed)
    head = await http.head(path)
    assert (head.status_code < 500 or path == "/", head.content) == (True, b"")


async def test_the_pages_of_the_manual_are_served_and_no_other_files(http: httpx2.AsyncClient) -> None:
    page = await http.get("/docs/operate/deployment.md")
    assert page.text.startswith("# Deploy")
    assert page.headers["content-type"] == "text/plain; charset=utf-8"
    for name in ("deployment.md", "http_paths.toml", "operate", "%2e%2e/CONTRIBUTING.md"):
        assert (await http.get(f"/docs/{name}")).status_code == 404
