"""Hospitals train together with ``fedbus site join``, and their data stay with them."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import re
import signal
import socket
import struct
import sys
from collections.abc import AsyncIterator
from itertools import cycle
from pathlib import Path
from urllib.parse import urlsplit

import numpy as np
import onnxruntime
import pandas as pd
import psutil
import pytest

import fedbus
from fedbus.agents.core.learning.scores import scores
from fedbus.agents.core.schemas.events import (
    ModelEvaluated,
    ModelPublished,
    RoundClosed,
    UpdateRejected,
    UpdateSubmitted,
    UserEvaluated,
    UserJoined,
)
from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from fedbus.sites.records.budget import Ledger
from fedbus.sites.records.protections import Protections
from tests.commands.conftest import Shell
from tests.commands.federation import Federation, only, patients
from tests.conftest import wait_for
from tests.support.downloads import path_of

SITES = ("bern", "graz", "lyon", "oslo")
CODE = ("--code", "study.py")


@contextlib.asynccontextmanager
async def tapped(url: str) -> AsyncIterator[tuple[str, list[bytearray]]]:
    """Yield the address of a relay, and the bytes that each of its connections has sent to the gateway."""
    sent, works = [], []

    async def copy(reader, writer, kept: bytearray) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError):
            while block := await reader.read(1 << 16):
                kept += block
                writer.write(block)

    async def relay(reader, writer) -> None:
        answers, requests = await asyncio.open_connection("127.0.0.1", urlsplit(url).port)
        sent.append(bytearray())
        works.extend(map(asyncio.create_task, (copy(reader, requests, sent[-1]), copy(answers, writer, bytearray()))))

    async with await asyncio.start_server(relay, "127.0.0.1", 0) as server:
        try:
            yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}", sent
        finally:
            for work in works:
                work.cancel()
            await asyncio.gather(*works, return_exceptions=True)


def messages_in(connections: list[bytearray]) -> list[bytes]:
    """Return the bodies of all requests, and the WebSocket messages without their XOR masks and without pings."""
    messages = []
    for rest in map(bytes, connections):
        while rest:
            head, _, rest = rest.partition(b"\r\n\r\n")
            while head.startswith(b"GET /ws") and rest:
                size, at = (int.from_bytes(rest[2:4]), 4) if rest[1] & 127 == 126 else (rest[1] & 127, 2)
                if rest[0] & 15 in (1, 2):
                    messages.append(bytes(a ^ b for a, b in zip(rest[at + 4 :][:size], cycle(rest[at : at + 4]))))
                rest = rest[at + 4 + size :]
            if length := re.search(rb"(?i)content-length: (\d+)", head):
                messages.append(rest[: int(length[1])])
                rest = rest[int(length[1]) :]
    return [message for message in messages if message != b'{"type":"ping"}']


async def replayed(federation: Federation, run: str) -> None:
    await federation.shell.run("record", run, "-o", f"{run}.jsonl.gz")
    recording = fedbus.load_recording(federation.folder / f"{run}.jsonl.gz")
    assert (await asyncio.to_thread(recording.replay)).differences == []
    await federation.shell.run("verify", run)


@pytest.mark.usefixtures("programs_with_torch")
@pytest.mark.quick
async def test_four_tables_give_each_site_a_model_and_nothing_of_their_rows_leaves(shell: Shell) -> None:
    federation, folder = await Federation.of(shell, *SITES), shell.folder
    rows = pd.read_csv(folder / "bern.csv")
    rows.loc[:2, "ward"], rows.loc[5, "age"] = "leprosy", 117.625
    rows.assign(patient=[f"Zebulon {at}" for at in rows.index]).to_csv(folder / "bern.csv", index=False)
    tests = {name: patients(seed + 4, 60) for seed, name in enumerate(SITES)}
    for name, table in tests.items():
        table.to_csv(folder / f"{name}-test.csv", index=False)
    shown = await shell.run("site", "join", "--data", "bern.csv", "--held-out", "bern-test.csv", "--show")
    async with tapped(federation.url) as (url, traffic):
        joins = (federation.join(it, "--held-out", f"{it}-test.csv", "--run", "heart", url=url) for it in SITES)
        sites = await asyncio.gather(*joins)
        await shell.run("site", "schema", "--label", "ill", "-o", "schema.json")
        await federation.start("heart", "--like", "schema.json", "--rounds", "3")
        events = await federation.until("heart")
        assert [await site.ended() for site in sites] == [0] * 4

    last = only(ModelEvaluated, events)[-1]
    assert (last.round, last.users, last.images) == (3, SITES, 240)
    assert last.updated.accuracy > 0.75
    assert {it.user: it.examples for it in only(UserJoined, events)} == dict(
        zip(SITES, range(150, 211, 20), strict=True)
    )
    logits = {name: predictions(folder / name / "heart" / "model", table) for name, table in tests.items()}
    for answer in (it for it in only(UserEvaluated, events) if it.round == 3):
        assert answer.score.accuracy == (logits[answer.user].argmax(1) == tests[answer.user].ill).mean()
        assert answer.alone.loss != answer.score.loss
    joined = scores(np.concatenate([*logits.values()]), pd.concat(tests.values()).ill.to_numpy()).score
    assert (last.updated.accuracy, last.updated.f1) == (pytest.approx(joined.accuracy), None)
    assert last.updated.loss == pytest.approx(joined.loss, rel=1e-4)
    assert last.updated.auc == pytest.approx(joined.auc, abs=0.01)

    assert "hold back the confusion matrix" in await shell.run("report", "heart", "-o", "report", COLUMNS="200")

    messages = messages_in(traffic)
    assert len(messages) == sum(len(federation.sent(name)) for name in SITES)
    assert federation.sent("bern")[0]["message"] == json.JSONDecoder().raw_decode(shown[shown.index("{") :])[0]
    assert federation.tokens["bern"] not in (folder / "bern" / "sent.jsonl").read_text()
    await replayed(federation, "heart")
    stored = [path.read_bytes() for path in (folder / ".fedbus").rglob("*") if path.is_file()]
    for everything in (b"".join(messages), b"".join(stored)):
        assert b"north" in everything
        for secret in (b"leprosy", b"Zebulon", b"117.625", struct.pack("<d", 117.625), b"bern.csv"):
            assert secret not in everything
        assert not re.search(rb'"(labels|predictions|losses|bins)":\s*\[\s*[^\]\s]', everything)
    numbers = set(re.findall(rb"\d+\.\d+", b"".join(messages)))
    assert not numbers & {str(value).encode() for value in (*rows.age, *rows.pressure)}


@pytest.mark.large
@pytest.mark.usefixtures("programs_with_torch")
@pytest.mark.full
async def test_the_exported_program_reads_rows_as_its_site_writes_them(shell: Shell) -> None:
    federation, rows = await Federation.of(shell, *SITES[:3]), patients(0)
    rows["treated"] = rows.ill

    def write(site: str, path: Path) -> None:
        if site == "bern":
            other = rows.assign(ward=rows.ward.str.upper()).rename(columns=str.title)
            other.round(1).to_csv(path, sep=";", decimal=",", index=False)
        else:
            rows.round(1).to_csv(path, index=False)

    async def predicted(site: str) -> str:
        model = shell.folder / site / "heart" / "model"
        write(site, model / "rows.csv")
        program = re.search(r"(?s)```python\n(.*?)```", (model / "README.md").read_text())[1]
        running = await shell.start_program(
            sys.executable, "-c", f"import os; os.chdir({str(model)!r})\n{program}\nprint(logits)"
        )
        assert await running.ended() == 0, running.said
        return running.said

    for site in federation.tokens:
        write(site, shell.folder / f"{site}.csv")
    await federation.join_all("--run", "heart")
    await shell.run("site", "schema", "--label", "ill")
    await federation.start("heart", "--like", "schema.json", "--rounds", "1")
    assert [await site.ended() for site in federation.sites.values()] == [0] * 3
    assert await predicted("bern") == await predicted("lyon")

    assert "At this site, treated alone explains 100%" in (shell.folder / "lyon/heart/model/README.md").read_text()


def predictions(model, table: pd.DataFrame) -> np.ndarray:
    """Return the logits of an exported model for new rows, with nothing but its folder."""
    schema, values = json.loads((model / "schema.json").read_text()), []
    for column in schema["columns"]:
        cells = table[column["name"]]
        if column["type"] == "category":
            values += [*(cells == category for category in column["categories"]), ~cells.isin(column["categories"])]
        else:
            values.append(cells.fillna(column["gap"]))
    session = onnxruntime.InferenceSession(model / "inference.onnx")
    return session.run(None, {session.get_inputs()[0].name: np.array(values, np.float32).T})[0]


@pytest.mark.large
async def test_a_token_opens_only_its_own_site_and_can_be_replaced_during_a_run(shell: Shell) -> None:
    federation = await Federation.of(shell, "bern", "lyon")
    await federation.join_all(*CODE)
    (hold := shell.folder / "hold-bern-2").touch()
    await shell.run("run", "start", "--name", "shop", "--users", "2", "--start-round")
    await federation.start("heart", *CODE, "--rounds", "2")
    events = await federation.until("heart", UserEvaluated, user="lyon", round=1)
    (update, *_), answer = (it for it in only(UpdateSubmitted, events) if it.user == "lyon"), events[-1]
    shop = (await federation.until("shop", object))[0]
    async with federation.http(federation.tokens["bern"]) as bern:
        statuses = {
            f"/objects/{only(ModelPublished, events)[0].model.sha256}": 200,
            **{path_of(ref): 404 for ref in (update.update, answer.sums, shop.base_model)},
            "/runs/shop/events": 404,
            **dict.fromkeys(("/runs", "/sites", "/clients", "/metrics", "/helpers/own/runs"), 403),
        }
        assert {path: (await bern.get(path)).status_code for path in statuses} == statuses
        # The gateway takes no message from a second process.
        await federation.sites["bern"].stop()
        own = {"run": "heart", "user": "bern", "round": 1, "model": answer.model}
        sums = {"parts": [{"examples": 1, "means": {}, "cells": [[10**9, 0, 1]]}]}
        for path, body, reason in (
            ("joined", {"run": "heart", "user": "lyon", "problem": "failed"}, "belongs to the site bern"),
            ("joined", {"run": "shop", "user": "bern"}, "no run shop with the site bern"),
            ("evaluations", {"event": own | {"user": "lyon", "problem": "kept"}}, "belongs to the site bern"),
            ("evaluations", {"event": own | {"round": 9, "problem": "kept"}}, "round 9 has no model"),
            ("evaluations", {"event": own | {"examples": 1, "score": {}}, "sums": sums}, "a class that the run lacks"),
            ("summary", "x" * (4 << 20), "at most 4194304 bytes"),
        ):
            assert reason in (await bern.post(f"/site/{path}?protocol={PROTOCOL_VERSION}", json=body)).text

    await federation.join("bern", *CODE)
    await shell.run("site", "revoke", "bern")
    assert await federation.sites["bern"].ended() == 1
    assert "the token is revoked" in federation.sites["bern"].said
    await check_a_start_keeps_options_unless_it_is_refused(federation)
    assert re.search(r"bern +revoked.*\n.*lyon +connected", await shell.run("site", "list"))
    hold.unlink()
    await federation.invite("bern")
    await federation.join("bern", *CODE)
    seen = await federation.until("heart", token=federation.tokens["bern"])
    assert [it.updates for it in only(ModelPublished, seen)] == [2, 2]
    assert {getattr(it, "user", "bern") for it in seen} == {"bern"}
    assert "shop" not in (shell.folder / "lyon" / "sent.jsonl").read_text()


@pytest.mark.large
@pytest.mark.full
async def test_an_absent_site_is_named_and_a_slow_one_is_never_dropped(shell: Shell) -> None:
    federation, folder = await Federation.of(shell, *SITES), shell.folder
    second = await shell.start("agent", "gateway", FEDBUS_GATEWAY_PORT="0")
    await second.says("listening on")
    urls = {"graz": "", "lyon": "", "oslo": re.search(r"listening on (\S+)", second.said)[1]}
    await asyncio.gather(*(federation.join(name, *CODE, url=url) for name, url in urls.items()))
    for name in ("hold-oslo-2", "hold-lyon-3", "hold-graz-4"):
        (folder / name).touch()
    await federation.start("heart", *CODE, "--rounds", "4", "--quorum", "3", "--deadline", "0.01", "--skip-alone")
    await federation.until("heart", ModelEvaluated, round=0)
    await federation.until("heart", ModelPublished, round=1)
    await federation.join("bern", *CODE)
    await federation.until("heart", UpdateSubmitted, user="bern", round=2)
    assert (await shell.run("site", "list")).count("connected") == 4
    (folder / "hold-oslo-2").unlink()
    await wait_for((folder / "held-lyon-3").exists)
    federation.sites["lyon"].process.send_signal(signal.SIGKILL)
    await federation.until("heart", ModelPublished, round=3)
    await federation.join("lyon", *CODE)
    await federation.until("heart", UpdateSubmitted, user="lyon", round=4)
    (folder / "hold-graz-4").unlink()
    events = await federation.until("heart")
    assert [it.accepted for it in only(RoundClosed, events)] == [3, 4, 3, 4]
    excuses = [(it.round, it.user, it.reason) for it in only(UpdateRejected, events)]
    assert excuses == [(1, "bern", "it is not connected"), (3, "lyon", "it is not connected")]
    assert [only(ModelEvaluated, events)[at].users for at in (0, -1)] == [SITES[1:], SITES]
    await replayed(federation, "heart")


@pytest.mark.large
async def test_an_error_stays_at_its_site_and_the_run_waits_for_the_repair(shell: Shell) -> None:
    federation, folder = await Federation.of(shell, "bern", "lyon"), shell.folder
    (folder / "break-bern").touch()
    async with tapped(federation.url) as (url, traffic):
        bern = await federation.join("bern", *CODE, "--run", "heart", url=url)
        lyon = await federation.join("lyon", *CODE, "--keep-scores")
        await federation.start("heart", *CODE, "--rounds", "2")
        assert await bern.ended() == 1
    assert "Zebulon" in bern.said
    assert b"Zebulon" not in b"".join(messages_in(traffic))
    await (await shell.start("watch", "heart")).says("its code raised an error; its own log says what to correct")
    (folder / "break-bern").unlink()
    await federation.join("bern", *CODE, "--forget", "run")
    events = await federation.until("heart")
    assert [it.problem for it in only(UserJoined, events) if it.user == "bern"] == [None, "code_failed", None]
    assert (events[-1].status, only(ModelEvaluated, events)[-1].users) == ("completed", ("bern",))
    await lyon.says("round 2 at this site: accuracy")
    assert "accuracy" not in (folder / "lyon" / "sent.jsonl").read_text()

    (folder / "changed.py").write_text((folder / "study.py").read_text().replace("/ len(y)", "/ len(y) / 2"))
    await shell.start("run", "start", "--name", "other", "--sites", "all", "--code", "changed.py", "--start-round")
    events = await federation.until("other")
    assert events[-1].reason.count("it has other code than the run") == 2
    assert not only(UpdateSubmitted, events)


@pytest.mark.chaos
@pytest.mark.timeout(400)
@pytest.mark.full
async def test_a_masked_run_has_the_bits_of_a_plain_one_although_every_process_is_killed(shell: Shell) -> None:
    federation, folder = await Federation.of(shell, *SITES[:3]), shell.folder
    token = (await shell.run("token", "create", "--role", "help", "--name", "lyon")).split()[0]
    await (await shell.start("helper", "--name", "lyon", "--token", token)).says("waiting for runs")
    pin = ("--helper", (await shell.run("helper", "--name", "lyon", "--print-key")).strip())
    await federation.join_all(*CODE)
    await federation.start("plain", *CODE, "--rounds", "4", "--equal-weights")
    plain = await federation.until("plain")

    victims = {1: ("dispatcher", "aggregator", "evaluator"), 2: ("gateway",), 3: ("nats-server",), 4: ()}
    for number in victims:
        (folder / f"hold-bern-{number}").touch()
    await federation.start("masked", *CODE, "--rounds", "4", "--masked", "--helper", "lyon")
    for number, names in victims.items():
        await wait_for((folder / f"held-bern-{number}").exists, within_s=90)
        for name in names:
            os.kill(pid_of(federation, name), signal.SIGKILL)
        if not names:
            federation.sites["bern"].process.send_signal(signal.SIGKILL)
            await federation.sites["bern"].ended()
            await federation.join("bern", *CODE, *pin)
        (folder / f"hold-bern-{number}").unlink()
    masked = await federation.until("masked")

    assert {it.encoding for it in only(UpdateSubmitted, masked)} == {"masked"}
    assert [it.model for it in only(ModelPublished, masked)] == [it.model for it in only(ModelPublished, plain)]
    first, second = (
        {(it.user, it.round): (it.score, it.alone) for it in only(UserEvaluated, run)} for run in (plain, masked)
    )
    assert first == second
    assert not only(UserEvaluated, await federation.until("masked", token=token))
    for run in ("plain", "masked"):
        await replayed(federation, run)
    await federation.start("bare", *CODE)
    await federation.until("bare", UserJoined, user="bern", problem="unprotected")


def pid_of(federation: Federation, name: str) -> int:
    """Return the process of the broker, or the one that writes an agent's log."""
    for child in psutil.Process(federation.up.process.pid).children(recursive=True):
        with contextlib.suppress(psutil.Error, OSError):
            if child.name() == name or os.readlink(f"/proc/{child.pid}/fd/2").endswith(f"/{name}.log"):
                return child.pid
    raise AssertionError(f"{name} does not run")


async def check_a_start_keeps_options_unless_it_is_refused(federation: Federation) -> None:
    """Start a site with the revoked token of bern, in a new folder."""
    shell, folder = federation.shell, federation.folder / "trial"
    words = ("--token", federation.tokens["bern"], "--data", "bern.csv", "-o", "trial", "--keep-scores")
    assert "revoked" in await shell.run("site", "join", federation.url, *words, "--epsilon", "8", code=1)
    assert (Protections.of_site(folder), Ledger.of_site(folder)) == (None, None)
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        waiting = await shell.start("site", "join", f"http://127.0.0.1:{closed.getsockname()[1]}", *words)
        await waiting.says("cannot reach the coordinator")
        await waiting.stop()
    assert Protections.of_site(folder).keeps_scores


async def test_a_site_sends_its_token_only_over_https(shell: Shell) -> None:
    patients(0).to_csv(shell.folder / "rows.csv", index=False)
    for url in ("http://fl.invalid", "fl.invalid", "https://", "https://fl.invalid:port"):
        assert "https://fl.example" in await shell.run(
            "site", "join", url, "--token", "fb_a_b", "--data", "rows.csv", code=2
        )
