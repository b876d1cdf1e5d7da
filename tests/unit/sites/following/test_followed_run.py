"""A site reads its data and answers only while it may, and tells the coordinator only the kind of a problem."""

import asyncio
import contextlib
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from fedbus.agents.core.privacy.client_rules import ClientPolicy, ProtectionRefusedError
from fedbus.agents.core.schemas.events import ModelPublished, RunFinished, UserEvaluated, UserJoined
from fedbus.agents.core.schemas.real_users import PROBLEMS
from fedbus.agents.runtime.gateway_connection import FeedEvent
from fedbus.bus.memory.log import EventLog
from fedbus.sites.approvals.consent import PausedError
from fedbus.sites.examples.data_watch import DataVersion
from fedbus.sites.following import followed_run, results
from fedbus.sites.following.context import SiteContext
from fedbus.sites.following.followed_run import FollowedRun
from fedbus.sites.learner import SiteProblemError, SiteSetup
from tests.conftest import wait_for
from tests.support.builders import ANY_REF, BASE_REF, RUN, START, assigned, ref_of, run_started
from tests.support.code_study import CONFIG, DATASET, MANIFEST

FINISHED = RunFinished(run=RUN, status="completed", rounds=2)


class Site:
    """The site bern, and a gateway that offers it a run and keeps what it sends."""

    def __init__(self, folder: Path) -> None:
        self.sent: list[object] = []
        self._log = EventLog(lambda: START)
        self._published = asyncio.Event()
        self.rows = Mock()
        self.data = SimpleNamespace(usable=DataVersion(b"summary", self.rows), look=AsyncMock())
        self.open_learner = Mock(return_value=Mock(sizes=(80, 20), evaluate=Mock(return_value="too_few")))
        self.context = SiteContext(
            name="bern",
            coordinator="https://fl.example",
            setup=SiteSetup(folder / "data", code="study.py"),
            folder=folder,
            policy=ClientPolicy(),
            only_run=None,
            gateway=self,
            objects=self,
            open_learner=self.open_learner,
            data=self.data,
        )
        documents = {"dataset": DATASET.model_dump_json().encode(), "artifacts": MANIFEST.model_dump_json().encode()}
        for content in documents.values():
            (folder / ref_of(content).sha256).write_bytes(content)
        self.publish(run_started(CONFIG).model_copy(update={name: ref_of(text) for name, text in documents.items()}))

    def publish(self, data) -> None:
        self._log.append(data)
        self._published.set()

    def decide(self, *, approves: bool) -> None:
        self.context.book.decide(self.context.book.named(RUN), approves=approves)

    async def events(self, run: str):
        stored = [*self._log]
        for item in (*(FeedEvent(event, 0) for event in stored), None):
            yield item
        while True:
            for event in [*self._log][len(stored) :]:
                stored.append(event)
                yield FeedEvent(event, 0)
            await self._published.wait()
            self._published.clear()

    async def path(self, ref) -> Path:
        return self.context.folder / ref.sha256

    async def send(self, message, check=lambda: None) -> None:
        check()
        self.sent.append((message.problem or "joined") if isinstance(message, UserJoined) else message.event.round)
        self.last_message = message

    async def has_sent(self, *messages: object) -> None:
        """Wait for this many messages: the state of each join, and the round of each evaluation."""
        await wait_for(lambda: len(self.sent) >= len(messages))
        assert self.sent == [*messages]

    @contextlib.asynccontextmanager
    async def following(self):
        self.run = FollowedRun(self.context, RUN)
        following = asyncio.create_task(self.run.follow())
        try:
            async with asyncio.timeout(30):
                yield following
        finally:
            following.cancel()
            await asyncio.wait([following])

    @property
    def has_work_folder(self) -> bool:
        return any(self.context.folder.glob(f"{RUN}/.work-*"))


@pytest.fixture
def export(monkeypatch: pytest.MonkeyPatch) -> Mock:
    monkeypatch.setattr(results, "export_models", Mock(return_value={}))
    return results.export_models


@pytest.fixture
def bern(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, export: Mock) -> Site:
    monkeypatch.setattr(followed_run, "DECISION_EVERY_S", 0.001)
    return Site(tmp_path)


def model_of(number: int) -> ModelPublished:
    counts = {"updates": 1, "examples": 80, "strategy": "fedavg", "inputs_digest": ANY_REF.sha256}
    return ModelPublished(run=RUN, round=number, model=ANY_REF, parent=BASE_REF, **counts)


async def test_data_are_read_only_after_the_approval_and_a_refusal_ends_the_answers(bern: Site) -> None:
    usable, bern.data.usable = bern.data.usable, None
    async with bern.following() as following:
        await bern.has_sent("undecided")
        with pytest.raises(ProtectionRefusedError, match=PROBLEMS["undecided"]):
            await bern.run.train(assigned("bern"), lambda: None)
        bern.decide(approves=True)
        await bern.has_sent("undecided", "held_back")
        assert (bern.open_learner.called, bern.rows.remember.called, bern.has_work_folder) == (False, False, False)
        bern.data.usable = usable
        await bern.has_sent("undecided", "held_back", "joined", 0)
        assert (bern.run.takes_part, bern.rows.remember.call_count) == (True, 1)
        bern.decide(approves=False)
        bern.publish(model_of(1))
        with pytest.raises(PausedError):
            await following
    assert (len(bern.sent), bern.run.takes_part, bern.has_work_folder) == (4, False, True)
    bern.open_learner.return_value.close.assert_called_once()


async def test_each_model_without_a_score_gets_one_and_the_export_ends_the_work(bern: Site, export: Mock) -> None:
    bern.context.book.set_asking(False)
    for event in (model_of(1), UserEvaluated(run=RUN, round=0, user="bern", model=BASE_REF.sha256), model_of(2)):
        bern.publish(event)
    async with bern.following() as following:
        await bern.has_sent("joined", 1, 2)
        # fedbus has read the rows, so it does not need the files any more.
        bern.data.usable = None
        bern.run.check_consent()
        bern.publish(FINISHED)
        assert await following == FINISHED
    assert (len(bern.sent), export.call_count, bern.has_work_folder) == (3, 1, False)


@pytest.mark.parametrize("step", ["open", "open and fail", "evaluate"])
async def test_nothing_leaves_from_files_that_changed_while_own_code_read_them(bern: Site, step: str) -> None:
    bern.context.book.set_asking(False)
    bern.data.usable = DataVersion(None, None)
    learner = bern.open_learner.return_value

    def change(*arguments: object) -> object:
        bern.data.look.side_effect = lambda: setattr(bern.data, "usable", DataVersion(None, None))
        if step == "open and fail":
            raise SiteProblemError("unfit_data", "half a file")
        return learner if step == "open" else "too_few"

    (learner.evaluate if step == "evaluate" else bern.open_learner).side_effect = change
    async with bern.following() as following:
        with pytest.raises(PausedError):
            await following
    assert bern.sent == (["joined"] if step == "evaluate" else [])


@pytest.mark.parametrize(
    ("options", "error", "problem"),
    [
        ({"only_run": "lung"}, None, "other_run"),
        ({"policy": ClientPolicy(requires_protection=True)}, None, "unprotected"),
        ({}, SiteProblemError("unfit_data", "Ann Lee is no number", hint="Ann Lee"), "unfit_data"),
        ({}, KeyError("Ann Lee"), "failed"),
    ],
)
async def test_only_the_kind_of_a_problem_leaves(bern: Site, options: dict, error, problem: str) -> None:
    bern.context.book.set_asking(False)
    bern.context = replace(bern.context, **options)
    bern.open_learner.side_effect = error
    async with bern.following() as following:
        assert await following is None
    assert bern.last_message == UserJoined(run=RUN, user="bern", problem=problem)
    assert (bern.sent, bern.open_learner.called, bern.has_work_folder) == ([problem], error is not None, False)
    with pytest.raises(ProtectionRefusedError) as refusal:
        await bern.run.train(assigned("bern"), lambda: None)
    assert refusal.value.message == PROBLEMS[problem]


@pytest.mark.parametrize(
    ("has_joined", "approves", "ending", "exports"),
    [
        (True, None, {}, True),
        (False, None, {}, False),
        (True, False, {}, False),
        (True, True, {"rounds": 0}, False),
        (True, True, {"has_learned_nothing": True}, False),
    ],
)
async def test_a_run_that_ended_meanwhile_gives_its_model_to_a_site_that_took_part(
    bern: Site, export: Mock, has_joined: bool, approves: bool | None, ending: dict, exports: bool
) -> None:
    bern.context.book.set_asking(not has_joined)
    async with bern.following():
        await bern.has_sent(*(["joined", 0] if has_joined else ["undecided"]))
    bern.context.book.set_asking(True)
    if approves is not None:
        bern.decide(approves=approves)
    bern.sent.clear()
    bern.publish(FINISHED.model_copy(update=ending))
    async with bern.following() as following:
        assert await following
    assert (export.called, bern.sent, bern.has_work_folder) == (exports, [], False)
