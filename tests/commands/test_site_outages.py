"""A site outlives what happens at its coordinator, without anybody touching it."""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
import shutil
import sys
from collections.abc import AsyncIterator
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from fedbus.agents.core.schemas.events import ModelPublished, UpdateRejected, UpdateSubmitted, UserEvaluated, UserJoined
from tests.commands.conftest import Shell
from tests.commands.federation import STUDY, Federation, only, patients
from tests.conftest import wait_for

CODE = ("--code", "study.py")
ANSWERS = (("404 Not Found", "text/plain", "404 page not found\n"), ("200 OK", "text/html", "<html>Back soon</html>"))
"""What proxies answer while the server behind them is away. ``test_gateway_connection.py`` has further answers."""
PATHS = ("/site/runs", "/site/joined", "/site/evaluations", "/runs/", "/objects/", "/ws")
ON_SMALL_DISK = ("unshare", "-Urm", "sh", "-c", 'mount -t tmpfs -o size=48m none disk && cd disk && exec "$@"', "-")
"""Runs a program on a disk of its own, in a private mount namespace."""


class Proxy:
    """Passes requests on to a gateway, except those for which it has ``own_answers``, by the start of their path."""

    def __init__(self, gateway_url: str) -> None:
        self.url = ""
        self.own_answers: dict[str, list[tuple[str, str, str]]] = {}
        self._port = urlsplit(gateway_url).port
        self._copies: list[asyncio.Task[None]] = []

    @contextlib.asynccontextmanager
    async def serving(self) -> AsyncIterator[Proxy]:
        async with await asyncio.start_server(self._relay, "127.0.0.1", 0) as server:
            self.url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
            try:
                yield self
            finally:
                server.close()
                await self.drop_connections()

    async def drop_connections(self) -> None:
        copies, self._copies = self._copies, []
        for copy in copies:
            copy.cancel()
        await asyncio.gather(*copies, return_exceptions=True)

    async def _relay(self, requests: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        answers, gateway = await asyncio.open_connection("127.0.0.1", self._port)
        for reader, writer in ((requests, gateway), (answers, client)):
            copy = asyncio.create_task(self._copy(reader, writer, client))
            copy.add_done_callback(lambda _, writer=writer: writer.close())
            self._copies.append(copy)

    async def _copy(self, reader: asyncio.StreamReader, to: asyncio.StreamWriter, client: asyncio.StreamWriter) -> None:
        is_answered = False
        with contextlib.suppress(OSError):
            while block := await reader.read(1 << 16):
                if not is_answered and (answer := self._own_answer(block)):
                    is_answered = True
                    client.write(answer)
                if not is_answered:
                    to.write(block)

    def _own_answer(self, block: bytes) -> bytes:
        request = re.match(rb"(?:GET|POST) (/\S*)", block)
        for path, answers in self.own_answers.items():
            if request and answers and request[1].decode().startswith(path):
                status, media_type, body = answers.pop(0)
                headers = f"Content-Type: {media_type}\r\nContent-Length: {len(body)}\r\nConnection: close"
                return f"HTTP/1.1 {status}\r\n{headers}\r\n\r\n{body}".encode()
        return b""


@pytest.mark.chaos
@pytest.mark.full
async def test_a_site_ends_for_a_wrong_address_or_token_but_for_no_later_answer_of_a_proxy(shell: Shell) -> None:
    federation = await Federation.of(shell, "bern")
    async with Proxy(federation.url).serving() as proxy:
        proxy.own_answers = {"/site/runs": list(ANSWERS)}
        words = ("--token", federation.tokens["bern"], "--data", "bern.csv", *CODE)
        said = await shell.run("site", "join", proxy.url, *words, code=1, COLUMNS="300")
        assert "no fedbus gateway answers at this address" in said
        assert "check the address" in said

        # A cache of its own, so that the site has to download the run's objects.
        shell.environment["XDG_CACHE_HOME"] = str(shell.folder / "cache")
        bern = await federation.join("bern", *CODE, url=proxy.url)
        await wait_for(lambda: '"ready"' in (shell.folder / "bern/sent.jsonl").read_text())
        proxy.own_answers = {path: list(ANSWERS) for path in PATHS}
        proxy.own_answers["/ws"].append(("426 Upgrade Required", "text/plain", "this path needs a WebSocket\n"))
        proxy.own_answers["/ws"].append(("302 Found\r\nLocation: /login", "text/plain", ""))
        await proxy.drop_connections()
        await federation.start("heart", *CODE, "--rounds", "1")
        events = await federation.until("heart")
        await bern.says("the model of round 1 is in")
        assert not any(proxy.own_answers.values())
        assert [each.problem for each in only(UserJoined, events)] == [None]
        assert [each.round for each in only(UserEvaluated, events) if each.score] == [0, 1]

        # The site's machine boots during maintenance. Its folder remembers that the address is right.
        assert await bern.stop() == 0
        proxy.own_answers = {"/site/runs": list(ANSWERS)}
        bern = await federation.join("bern", *CODE, url=proxy.url)

        await shell.run("site", "revoke", "bern")
        assert await bern.ended() == 1
        assert "the token is revoked" in bern.said
        assert "fedbus site invite NAME" in " ".join(bern.said.split())


@pytest.mark.chaos
@pytest.mark.timeout(300)
async def test_a_site_goes_back_with_a_coordinator_that_is_restored_from_a_backup(shell: Shell) -> None:
    federation, folder = await Federation.of(shell, "bern"), shell.folder
    store, backup = folder / ".fedbus", folder / "backup"

    @contextlib.asynccontextmanager
    async def stopped() -> AsyncIterator[None]:
        await federation.up.stop()
        yield
        federation.up = await shell.start("up", "--port", str(urlsplit(federation.url).port), "--nats-port", "0")
        await federation.up.says("Start a run")

    async def hold(number: int) -> None:
        await wait_for((folder / f"held-bern-{number}").exists, within_s=90)

    bern = await federation.join("bern", *CODE)
    for name in ("hold-bern-2", "hold-bern-4"):
        (folder / name).touch()
    await federation.start("done", *CODE, "--rounds", "2")
    await federation.start("open", *CODE, "--rounds", "4")
    await hold(2)
    async with stopped():
        shutil.copytree(store, backup)
        (folder / "hold-bern-2").unlink()
    first = await federation.until("done")
    await bern.says("done: the model of round 1 is in")
    await hold(4)
    async with stopped():
        shutil.rmtree(store)
        backup.rename(store)
        (folder / "hold-bern-4").unlink()

    # The site had finished one run, and was ahead in the other.
    done, continued = await federation.until("done"), await federation.until("open")
    assert [each.model for each in only(ModelPublished, done)] == [each.model for each in only(ModelPublished, first)]
    assert [each.round for each in only(UserEvaluated, continued) if each.score] == [0, 1, 2, 3, 4]
    assert not any(each.problem for each in only(UserJoined, [*done, *continued]))
    await bern.says("open: the model of round 1 is in")
    assert "open: the coordinator has gone back to an earlier state" in bern.said


async def test_a_site_logs_each_rejected_update_with_the_reason(shell: Shell) -> None:
    federation = await Federation.of(shell, "bern")
    bern = await federation.join("bern", *CODE)
    await federation.start("heart", *CODE, "--rounds", "1", "--max-update-norm", "0.0001")
    rejected = (await federation.until("heart", UpdateRejected))[-1]
    await bern.says(f"heart: the update of round 1 was rejected: {rejected.reason} (norm)")


@pytest.mark.chaos
@pytest.mark.timeout(300)
@pytest.mark.full
async def test_a_run_names_a_full_disk_and_goes_on_when_it_has_space_again(shell: Shell) -> None:
    folder = shell.folder
    (folder / "disk").mkdir()
    if not shutil.which("unshare") or await (await shell.start_program(*ON_SMALL_DISK, "true")).ended() != 0:
        pytest.skip("this machine does not allow a tmpfs in a private mount namespace")
    up = await shell.start_program(*ON_SMALL_DISK, sys.executable, "-m", "fedbus", "up", "--port=0", "--nats-port=0")
    disk = Path(f"/proc/{up.process.pid}/cwd")
    (folder / ".fedbus").symlink_to(disk / ".fedbus")
    federation = await Federation.around(shell, up, "bern")
    bern = await federation.join("bern", *CODE)

    (folder / "large.py").write_text(STUDY.replace("np.zeros(2)", "np.zeros(100_000)"))
    large = ("--name", "large", "--sites", "all", "--code", "large.py", "--rounds", "100")
    starting = await shell.start("run", "start", *large, COLUMNS="300")
    await starting.says("about 80.0 MB, but the broker's disk has room for")

    (hold := folder / "hold-bern-2").touch()
    assert "disk" not in await federation.start("heart", *CODE, "--rounds", "3")
    await wait_for((folder / "held-bern-2").exists, within_s=60)
    with pytest.raises(OSError, match="No space left"):
        (disk / "filler").write_bytes(bytes(48 << 20))
    hold.unlink()
    async with federation.http() as http:
        unready = await http.get("/readyz")
        assert (unready.status_code, "is full" in unready.text) == (503, True)
        await (await shell.start("watch", "heart", COLUMNS="300")).says(".fedbus/spool is full; the run goes on")
        (disk / "filler").unlink()
        events = await federation.until("heart")
        assert (await http.get("/readyz")).status_code == 200
    assert [each.updates for each in only(ModelPublished, events)] == [1, 1, 1]
    await bern.says("heart: the model of round 1 is in")


@pytest.mark.chaos
@pytest.mark.timeout(300)
async def test_a_site_waits_while_its_disk_is_full_and_finishes_the_study_that_it_pays_for(shell: Shell) -> None:
    federation = await Federation.of(shell, "bern", "lyon")
    (shell.folder / "disk").mkdir()
    if not shutil.which("unshare") or await (await shell.start_program(*ON_SMALL_DISK, "true")).ended() != 0:
        pytest.skip("this machine does not allow a tmpfs in a private mount namespace")
    for seed, name in enumerate(federation.tokens):
        patients(seed, 900).to_csv(shell.folder / f"{name}.csv", index=False)
    options = ("--token", federation.tokens["bern"], "--data", str(shell.folder / "bern.csv"), "--epsilon", "8")
    bern = await shell.start_program(
        *ON_SMALL_DISK, sys.executable, "-m", "fedbus", "site", "join", federation.url, "--no-ask", *options
    )
    await asyncio.gather(bern.says("is connected"), federation.join("lyon", asks=True))
    disk = Path(f"/proc/{bern.process.pid}/cwd")
    await shell.run("site", "approve", "@summary", "-o", "lyon")
    await federation.sites["lyon"].says("sent the summary")
    await shell.run("site", "schema", "--label", "ill", "--classes", "0,1")

    # The study waits for lyon's approval, after bern has paid for its first answer.
    await federation.start("heart", "--like", "schema.json", "--model", "additive", "--row-epsilon", "7.5")
    await federation.until("heart", UpdateSubmitted, user="bern")
    with pytest.raises(OSError, match="No space left"):
        (disk / "filler").write_bytes(bytes(48 << 20))
    await federation.sites["lyon"].says("heart: waits for your decision")
    await shell.run("site", "approve", "heart", "-o", "lyon")
    await bern.says("is full; the site sends nothing, and goes on when there is space")
    (disk / "filler").unlink()

    events = await federation.until("heart")
    await bern.says("heart: the model of round")
    assert events[-1].status == "completed"
    assert {each.updates for each in only(ModelPublished, events)} == {2}
    assert not any(each.problem for each in only(UserJoined, events) if each.user == "bern")
    assert (bern.said.count("is full"), bern.said.count("Traceback"), bern.said.count("no gateway")) == (1, 0, 0)
    entries = [json.loads(line) for line in (disk / "sent.jsonl").read_text().splitlines()]
    recorded = {entry["message"].get("sha256") for entry in entries}
    assert {each.update.sha256 for each in only(UpdateSubmitted, events) if each.user == "bern"} <= recorded
