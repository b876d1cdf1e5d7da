"""A lesson's paths: who gets a seat, and what only the teacher may do."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable
from pathlib import Path
from types import SimpleNamespace

import pytest
from starlette.routing import Route, Router
from starlette.types import Message

from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.agents.gateway.transport.access import Access
from fedbus.bus.schemas.tokens import operators_token
from fedbus.lesson.classroom import Classroom, LessonModel
from fedbus.lesson.rounds import Lesson
from fedbus.lesson.routes import LessonRoutes
from tests.support.builders import ANY_REF

Ask = Callable[..., Awaitable[tuple[int, bytes]]]
TEACHER = operators_token("secret")


@pytest.fixture
def lesson() -> Lesson:
    room = Classroom("123456")
    room.open(("cup", "pen"), ANY_REF, LessonModel(ANY_REF, ANY_REF))
    return Lesson(None, room, Path())


@pytest.fixture
def ask(lesson: Lesson) -> Ask:
    settings = GatewaySettings(operator_password="secret", join_token="not of a phone", max_failures=2)
    driver = SimpleNamespace(settings=settings, access=Access(settings, None))
    router = Router(LessonRoutes(lesson, driver).among([Route("/runs", print)]))

    async def ask(path: str, token: str = "", body: object = None, address: str = "192.0.2.1") -> tuple[int, bytes]:
        sent: list[Message] = []

        async def receive() -> Message:
            return {"type": "http.request", "body": json.dumps(body).encode()}

        async def send(message: Message) -> None:
            sent.append(message)

        headers = [(b"authorization", f"Bearer {token}".encode()), (b"content-type", b"application/json")]
        scope = {"type": "http", "method": "POST" if body else "GET", "path": path, "query_string": b""}
        await router(scope | {"headers": headers, "client": (address, 1)}, receive, send)
        return sent[0]["status"], sent[1]["body"]

    return ask


async def test_wrong_codes_block_only_their_address(ask: Ask, lesson: Lesson) -> None:
    for code, status in (("123457", 400), ("123 456", 200), ("12345", 400), ("123456", 400)):
        assert (await ask("/lesson/join", body={"code": code}))[0] == status
    assert (await ask("/lesson/join", body={"code": "123456"}, address="192.0.2.2"))[0] == 200
    assert len(lesson.room.phones) == 2


async def test_a_phone_reports_only_for_itself_and_sees_nothing_of_the_teachers(ask: Ask, lesson: Lesson) -> None:
    _, token = [json.loads((await ask("/lesson/join", body={"code": "123456"}))[1])["token"] for _ in range(2)]
    first, second = lesson.room.phones.values()
    report = {"photos": [3, 1], "is_loaded": True}
    assert [(await ask("/lesson/phone", bearer, report))[0] for bearer in (token, "not of a phone")] == [200, 401]
    assert (first.report.photos, second.report.photos) == ((), (3, 1))
    second.seen = -1e9
    view = json.loads((await ask("/lesson/phone", token))[1])
    assert (view["animal"], view["state"]) == (second.animal, "ready")

    requests = {
        "/lesson": None,
        "/lesson/model.html": None,
        "/lesson/orders": {"type": "end"},
        "/lesson/photos": "photo",
    }
    assert [(await ask(path, token, body))[0] for path, body in requests.items()] == [403] * 4
    assert (await ask("/runs", TEACHER))[0] == 404, "the events of runs would reveal the saboteurs"


async def test_each_order_changes_its_part_of_an_open_lesson(ask: Ask, lesson: Lesson) -> None:
    room = lesson.room
    lesson.photos, room.test_photos = {"a": b"first", "b": b"second"}, {"a": 0, "b": 1}
    for order in (
        {"type": "open", "things": ["mug", "pen"]},
        {"type": "step", "step": "try"},
        {"type": "train", "training": "once"},
        {"type": "defend", "is_defended": True},
        {"type": "remove", "photo": "a"},
    ):
        assert (await ask("/lesson/orders", TEACHER, order))[0] == 200
    assert (room.things, room.step, room.training, room.is_defended) == (("mug", "pen"), "try", "once", True)
    assert (room.test_photos, (await ask("/lesson/photos/a"))[0]) == ({"b": 1}, 404)
    assert await ask("/lesson/photos/b") == (200, b"second")

    for is_over, status in ((True, 400), (False, 200)):
        room.is_over = is_over
        assert (await ask("/lesson/orders", TEACHER, {"type": "end"}))[0] == status
        assert lesson.ended.is_set() != is_over
