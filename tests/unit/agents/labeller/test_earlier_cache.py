"""Paid answers of an older version are used and not requested again."""

from __future__ import annotations

import contextlib
import logging
import sqlite3
from pathlib import Path

import pytest

from fedbus.agents.labeller import prompt
from fedbus.agents.labeller.cache import adopt_store
from tests.unit.agents.labeller.conftest import Labelling
from tests.unit.agents.labeller.label_server import LabelServer, system_text

TABLE = """
CREATE TABLE answers (
    image TEXT, model TEXT, prompt TEXT, text TEXT, failure TEXT NOT NULL,
    prompt_tokens INTEGER NOT NULL, completion_tokens INTEGER NOT NULL,
    PRIMARY KEY (image, model, prompt)
) WITHOUT ROWID
"""
# Content of the first version's cache for the images of `images(0, 1, 2, 3)`.
PROMPT = "1-low-9ff5deb7764c2cc6"
ANSWERS = [
    ("17b0761f87b081d5cf10757ccc89f12be355c70e2e29df288b65b30710dcbcd1", "tabby, tabby cat", 50, 6),
    ("64f58d44a1f7be92f26abe823e9839a126656a63df1eb249ed6c2c9ccc75daf8", "beagle", 51, 7),
    ("848e6e728b1fe0741475e0e7ce51845aadd4c31d750b8adcf3df7f9fde9ec9ce", "school bus", 51, 7),
    ("a64a5192c388e011c710dc47d18c8e6a9201e622b92f2f1c9a759d8af2cec191", "goldfish", 50, 6),
]


@pytest.fixture
def earlier(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The old cache in the folder where the labeller runs."""
    monkeypatch.chdir(tmp_path)
    file = tmp_path / ".fedbus" / "labels.sqlite"
    file.parent.mkdir()
    with contextlib.closing(sqlite3.connect(file)) as database, database:
        database.execute("PRAGMA journal_mode=WAL")
        database.execute(TABLE)
        rows = [(image, "gpt-4o", PROMPT, text, "", *tokens) for image, text, *tokens in ANSWERS]
        database.executemany("INSERT INTO answers VALUES (?, ?, ?, ?, ?, ?, ?)", rows)
    return file


async def test_old_answers_are_used_and_only_new_images_cost(
    server: LabelServer, labelling: Labelling, earlier: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)
    content = earlier.read_bytes()
    found = await labelling.label(0, 1, 2, 3, model="gpt-4o")
    assert found.labels == (0, 1, 2, 3)
    assert server.requests == []
    await labelling.label(0, 1, 2, 3, 4, model="gpt-4o")
    assert server.asked == [4]
    assert earlier.read_bytes() == content
    messages = [record.message for record in caplog.records if "older version" in record.message]
    assert len(messages) == 1
    assert messages[0].startswith("copied 4 paid answers")
    assert messages[0].endswith("--label-model gpt-4o")


async def test_old_answers_in_another_store_are_found_once_that_store_is_named(
    server: LabelServer, labelling: Labelling, earlier: Path
) -> None:
    elsewhere = earlier.parent.rename(earlier.parent.with_name("elsewhere"))
    adopt_store(elsewhere, labelling.settings.cache)
    await labelling.label(0, 1, 2, 3, model="gpt-4o")
    assert server.requests == []


async def test_an_answer_deleted_from_the_cache_is_requested_again(
    server: LabelServer, labelling: Labelling, earlier: Path
) -> None:
    await labelling.label(0, 1, model="gpt-4o")
    with contextlib.closing(sqlite3.connect(labelling.settings.cache)) as database, database:
        database.execute("DELETE FROM labels WHERE text = 'beagle'")
    await labelling.label(0, 1, model="gpt-4o")
    assert server.asked == [1]
    assert earlier.exists()


async def test_a_damaged_old_cache_is_reported_and_labelling_continues(
    server: LabelServer, labelling: Labelling, earlier: Path, caplog: pytest.LogCaptureFixture
) -> None:
    earlier.write_bytes(b"no database" * 500)
    assert (await labelling.label(0, model="gpt-4o")).labels == (0,)
    assert server.asked == [0]
    assert "cannot read the paid answers of an older version in .fedbus/labels.sqlite" in caplog.text


@pytest.mark.parametrize(
    ("model", "sees_all", "asked"),
    [("gpt-4o", False, []), ("anthropic/claude-x", False, []), ("llava:7b", True, []), ("llava:7b", False, [1])],
)
async def test_only_old_answers_that_a_self_hosted_model_may_have_made_up_are_requested_again(
    server: LabelServer, labelling: Labelling, earlier: Path, model: str, sees_all: bool, asked: list[int]
) -> None:
    with contextlib.closing(sqlite3.connect(earlier)) as database, database:
        database.execute("UPDATE answers SET model = ?", (model,))
    labelling.settings = labelling.settings.model_copy(update={"sees_all_images": sees_all})
    for _ in range(2):
        assert (await labelling.label(1, model=model)).labels == (1,)
    assert server.asked == asked


@pytest.mark.usefixtures("earlier")
async def test_old_and_new_answers_outlive_the_wording_of_the_prompt(
    server: LabelServer, labelling: Labelling, monkeypatch: pytest.MonkeyPatch
) -> None:
    await labelling.label(3, 4, model="gpt-4o")
    monkeypatch.setattr(prompt, "_INSTRUCTIONS", "Name the class.")
    await labelling.label(3, 4, 5, model="gpt-4o")
    assert server.asked == [4, 5]


@pytest.mark.usefixtures("earlier")
async def test_descriptions_reach_the_model_and_need_new_answers(server: LabelServer, labelling: Labelling) -> None:
    labelling.descriptions = {"beagle": "any small hound"}
    assert (await labelling.label(1, model="gpt-4o")).labels == (1,)
    assert "beagle: any small hound" in system_text(server.requests[0])
