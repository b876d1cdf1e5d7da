"""A helper keeps its promises when requests fail, when its folder loses something, and when the gateway lies."""

from __future__ import annotations

import logging
import os
import shutil
from collections.abc import AsyncIterator
from pathlib import Path

import httpx2
import pytest

from fedbus.agents.core.schemas.events import HelperJoined, MasksSummed, ModelPublished, RunFinished, SealsChecked
from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from fedbus.agents.helper import followed_run
from fedbus.agents.helper.folder import JOURNAL, HelperFolder, stored_runs
from fedbus.agents.helper.followed_run import follow_run
from fedbus.agents.helper.gateway import Gateway
from fedbus.agents.runtime.address import GatewayUnreachableError
from fedbus.agents.runtime.gateway_connection import MAX_DOCUMENT_BYTES, RequestRefusedError
from fedbus.bus.interface import DEFAULT_TYPE
from fedbus.bus.schemas.envelope import MAX_EVENT_BYTES, new_event
from tests.support.builders import RUN
from tests.unit.agents.core.privacy.protected_run import ProtectedRun, protected_config


class Operator:
    """A run in memory behind the paths of a gateway. Its helper ``north`` is the real one."""

    def __init__(self, path: Path) -> None:
        self.run = ProtectedRun(protected_config(), joins=False)
        self.run.join("own")
        self.start = new_event(self.run.started, source="test")
        self.path, self.loses_sums = path, False
        self.sums: list[bytes] = []
        self.refusal: httpx2.Response | None = None

    async def visit(self) -> bool:
        """Let a new helper read the events so far, and send what is due. Return whether it is done with the run."""
        async with httpx2.AsyncClient(base_url="http://gateway", transport=httpx2.MockTransport(self._respond)) as http:
            try:
                await follow_run(Gateway(http, "north"), HelperFolder(self.path, "north"), RUN, lambda *_: os.urandom)
            except GatewayUnreachableError:
                self.run.answer(["own"])
                return False
        return True

    async def checked(self, number: int) -> None:
        """Continue until the helper's sum of this round is due."""
        await self.visit()
        self.run.submit(map(self.run.trained, self.run.tasks(number)))
        await self.visit()

    def _respond(self, request: httpx2.Request) -> httpx2.Response:
        kind = request.url.path.rpartition("/")[2]
        if kind == "events":
            events = enumerate([self.start, *(stored.event for stored in self.run.stream.events)], 0)
            feed = b"".join(b"id: %d\ndata: %s\n\n" % (sequence, event.to_json()) for sequence, event in events)
            return streamed(feed + b"event: caught-up\ndata: 0\n\n")
        if request.method == "GET":
            return streamed(self.run.memory.contents[kind])
        if kind != "sums":
            self.run.add((HelperJoined if kind == "statements" else SealsChecked).model_validate_json(request.content))
            return streamed(b"published\n")
        self.sums.append(request.content)
        if self.refusal:
            return self.refusal
        if self.loses_sums:
            raise httpx2.ReadError("lost")
        total = self.run.memory.add(request.content, DEFAULT_TYPE)
        self.run.add(
            MasksSummed.model_validate({**request.url.params.remove("protocol"), "helper": "north", "sum": total})
        )
        return streamed(b"published\n")


def streamed(body: bytes, *, times: int = 1) -> httpx2.Response:
    async def blocks() -> AsyncIterator[bytes]:
        for _ in range(times):
            for at in range(0, len(body), 1_000):
                yield body[at : at + 1_000]

    return httpx2.Response(200, content=blocks())


@pytest.fixture
async def operator(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> Operator:
    """Return a run in which the helper's first sum is due."""
    caplog.set_level(logging.INFO)
    operator = Operator(tmp_path / "north")
    await operator.checked(1)
    return operator


async def test_a_sum_whose_request_failed_is_sent_again_with_the_same_noise(operator: Operator) -> None:
    operator.loses_sums = True
    await operator.visit()
    await operator.visit()
    operator.loses_sums = False
    await operator.visit()
    assert (len(operator.sums), len(set(operator.sums))) == (3, 1)
    assert len(operator.run.events(ModelPublished)) == 1


def refusal(status: int, code: str) -> httpx2.Response:
    return httpx2.Response(
        status, headers={"Content-Type": "text/plain"}, content=streamed(f"no [{code}]".encode()).stream
    )


@pytest.mark.parametrize(("status", "code"), [(400, "malformed"), (409, "conflicting_event")])
async def test_a_run_is_given_up_if_the_gateway_rejects_the_message_itself(
    operator: Operator, caplog: pytest.LogCaptureFixture, status: int, code: str
) -> None:
    operator.refusal = refusal(status, code)
    await operator.visit()
    (error,) = (record for record in caplog.records if record.levelno == logging.ERROR)
    assert code in error.message


async def test_a_refused_token_does_not_give_the_run_up(operator: Operator, caplog: pytest.LogCaptureFixture) -> None:
    operator.refusal = refusal(401, "token")
    with pytest.raises(RequestRefusedError):
        await operator.visit()
    assert all(record.levelno < logging.ERROR for record in caplog.records)


async def test_the_key_is_deleted_when_the_run_has_finished(
    operator: Operator, caplog: pytest.LogCaptureFixture
) -> None:
    assert len(stored_runs(operator.path)) == 1
    operator.run.add(RunFinished(run=RUN, status="cancelled", rounds=0))
    assert await operator.visit()
    assert await operator.visit()
    assert (stored_runs(operator.path), operator.sums) == ({}, [])
    assert "not answering" not in caplog.text


async def test_a_helper_without_its_folder_does_not_join_again(
    operator: Operator, caplog: pytest.LogCaptureFixture
) -> None:
    shutil.rmtree(operator.path)
    await operator.visit()
    assert (stored_runs(operator.path), operator.sums) == ({}, [])
    assert "the folder was lost, or another helper has this name" in caplog.text


async def test_a_key_without_its_journal_gives_no_answer(operator: Operator, caplog: pytest.LogCaptureFixture) -> None:
    (place,) = stored_runs(operator.path)
    (place / JOURNAL).unlink()
    await operator.visit()
    assert operator.sums == []
    assert "not answering for this run: the key or the journal" in caplog.text


async def test_a_restored_folder_gives_no_answer_if_the_events_show_it(
    operator: Operator, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    backup = shutil.copytree(operator.path, tmp_path / "backup")
    await operator.checked(2)
    operator.path = backup
    await operator.visit()
    assert len(operator.sums) == 1
    assert "round 1 has an answer that is not in the journal" in caplog.text


async def test_a_key_keeps_its_statement_whatever_the_start_says_later(operator: Operator) -> None:
    first = operator.run.events(HelperJoined)[-1]
    weaker = operator.run.started.model_copy(update={"config": protected_config(noise=0.0, min_users=2)})
    operator.start = operator.start.model_copy(update={"data": weaker})
    operator.run.stream.events.clear()
    await operator.visit()
    assert operator.run.events(HelperJoined) == [first]


async def test_a_new_run_of_the_same_name_gets_a_new_key(operator: Operator) -> None:
    first = operator.run.events(HelperJoined)[-1].signed
    again = Operator(operator.path)
    await again.visit()
    second = again.run.events(HelperJoined)[-1].signed
    assert (second.key, len(stored_runs(operator.path))) == (first.key, 2)
    assert second.statement != first.statement


async def test_a_run_with_too_many_events_is_given_up(
    operator: Operator, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(followed_run, "MAX_HELD_BYTES", 1_000)
    await operator.visit()
    assert operator.sums == []
    assert "its unfinished rounds have more than" in caplog.text


@pytest.mark.parametrize(
    ("body", "times", "problem"),
    [
        (b"x" * 1_000, 10**9, f"more than {MAX_DOCUMENT_BYTES} bytes"),
        (b'{"protocol": %d, "runs": ["../up"]}' % PROTOCOL_VERSION, 1, "list of runs"),
    ],
    ids=["endless", "path"],
)
async def test_a_malformed_list_of_runs_is_refused(body: bytes, times: int, problem: str) -> None:
    transport = httpx2.MockTransport(lambda _: streamed(body, times=times))
    async with httpx2.AsyncClient(base_url="http://gateway", transport=transport) as http:
        with pytest.raises(GatewayUnreachableError, match=problem):
            await Gateway(http, "north").runs(None)


async def test_an_endless_event_is_refused() -> None:
    transport = httpx2.MockTransport(lambda _: streamed(b"x" * MAX_EVENT_BYTES, times=10**9))
    async with httpx2.AsyncClient(base_url="http://gateway", transport=transport) as http:
        with pytest.raises(GatewayUnreachableError, match=r"event.*more than"):
            await anext(Gateway(http, "north").events(RUN))
