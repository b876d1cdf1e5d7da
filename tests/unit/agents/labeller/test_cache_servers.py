"""The cache gives each server its own answers, and keeps those of versions that recorded no server."""

from __future__ import annotations

import contextlib
import socket
import sqlite3
from collections.abc import Iterator

import pytest

from fedbus.agents.core.labels.errors import ApiUnavailableError
from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.labeller.openai_provider import estimate_images
from fedbus.agents.labeller.prompt import Prompt
from tests.unit.agents.labeller.conftest import CLASSES, Labelling, images
from tests.unit.agents.labeller.label_server import LabelServer, label_server
from tests.unit.agents.labeller.test_earlier_cache import ANSWERS, PROMPT, TABLE

SECOND_PROMPT = "classes-low-7f0831c41f31f53e"
"""The key of the last version without servers, for the same question as ``PROMPT``."""


@pytest.fixture
def other() -> Iterator[LabelServer]:
    """A server that gives every image another class."""
    with label_server(*reversed(CLASSES)) as running:
        yield running


@pytest.fixture(params=[PROMPT, SECOND_PROMPT])
def paid_earlier(labelling: Labelling, request: pytest.FixtureRequest) -> None:
    labelling.settings.cache.parent.mkdir()
    with contextlib.closing(sqlite3.connect(labelling.settings.cache)) as database, database:
        database.execute(TABLE)
        rows = [(image, "gpt-4o", request.param, text, "", *tokens) for image, text, *tokens in ANSWERS]
        database.executemany("INSERT INTO answers VALUES (?, ?, ?, ?, ?, ?, ?)", rows)


async def labels_at(url: str, labelling: Labelling, *pixels: int) -> tuple[int | None, ...]:
    labelling.settings = labelling.settings.model_copy(update={"openai_base_url": url})
    return (await labelling.label(*pixels, model="gpt-4o")).labels


async def test_each_server_is_asked_once(server: LabelServer, other: LabelServer, labelling: Labelling) -> None:
    for _ in range(2):
        assert await labels_at(server.url, labelling, 0, 1) == (0, 1)
        assert await labels_at(other.url, labelling, 0, 1) == (3, 2)
    assert server.asked == other.asked == [0, 1]


async def test_a_new_password_or_spelling_costs_nothing_and_is_not_stored(
    server: LabelServer, labelling: Labelling
) -> None:
    with_login = server.url.replace("//", "//me:first-secret@")
    respelled = server.url.replace("127.0.0.1", "me:second-secret@LOCALHOST") + "/?key=third-secret"
    for url in (with_login, respelled, server.url):
        assert await labels_at(url, labelling, 1) == (1,)
    assert server.asked == [1]
    stored = b"".join(path.read_bytes() for path in labelling.settings.cache.parent.iterdir())
    assert b"secret" not in stored
    assert b"127.0.0.1" not in stored


@pytest.mark.usefixtures("paid_earlier")
@pytest.mark.parametrize("first", [0, 4], ids=["cached image", "new image"])
async def test_earlier_answers_belong_to_the_first_server(
    server: LabelServer, other: LabelServer, labelling: Labelling, first: int
) -> None:
    await labels_at(server.url, labelling, first)
    assert await labels_at(other.url, labelling, 0, 1) == (3, 2)
    assert await labels_at(server.url, labelling, 0, 1, 2, 3) == (0, 1, 2, 3)
    assert set(server.asked) <= {4}


@pytest.mark.usefixtures("paid_earlier")
async def test_neither_an_estimate_nor_a_mistyped_address_takes_earlier_answers_away(
    server: LabelServer, labelling: Labelling
) -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        with pytest.raises(ApiUnavailableError):
            await labels_at(f"http://127.0.0.1:{closed.getsockname()[1]}/v1", labelling, 0, 4)
    spec = LabellingSpec(provider="openai", model="gpt-4o")
    assert estimate_images(images(0, 1), Prompt(CLASSES), spec, labelling.settings).images == 0
    assert await labels_at(server.url, labelling, 0, 1) == (0, 1)
    assert server.requests == []
