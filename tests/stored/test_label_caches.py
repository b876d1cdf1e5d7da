"""No paid label of an unnumbered cache is lost or paid for again, and no doubtful one becomes trusted."""

from __future__ import annotations

import json
import sqlite3
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest
from pydantic import SecretStr

from fedbus.agents.core.labels.labels import RawLabel
from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.labeller.cache import adopt_store, answers_by_image, open_cache
from fedbus.agents.labeller.label_images import label_images
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.bus.formats import LaterFormatError
from fedbus.data.dataset import load_dataset
from tests.stored.databases import execute, states_during
from tests.stored.unpacking import contents, unpack_sample
from tests.unit.agents.labeller.label_server import label_server

CLASSES = ("cat", "dog", "fish", "bus")
MODEL = "gpt-4o"
REFUSED = 5
"""The pixel value of the photo that the provider refused."""
CACHE = "cache/fedbus/labels.sqlite"


@pytest.fixture
def cache(tmp_path: Path) -> Path:
    return unpack_sample("label-cache", "b24d00ce7", tmp_path) / CACHE


async def asked_for(folder: Path, cache: Path) -> list[int]:
    """Label the sample's photos, check that they get its labels, and return those that cost a request."""
    dataset = load_dataset(folder / "images")
    images = {entry.id: image for entry, image in zip(dataset.manifest.entries, dataset.images, strict=True)}
    with label_server(*CLASSES) as server:
        server.refused_pixels = {REFUSED}
        settings = LabellerSettings(cache=cache, openai_api_key=SecretStr("fake"), openai_base_url=server.url)
        for _ in range(2):
            file = await label_images(images, CLASSES, LabellingSpec(provider="openai", model=MODEL), settings)
            assert file.matched == json.loads((folder / "labels.json").read_bytes())["matched"]
    return server.asked


# The first commit also stored a used-up token limit as a refusal.
@pytest.mark.parametrize(("commit", "asked"), [("6a2ee15", [REFUSED]), ("b24d00ce7", [])])
async def test_paid_labels_cost_no_request(tmp_path: Path, commit: str, asked: list[int]) -> None:
    unpack_sample("label-cache", commit, tmp_path)
    assert await asked_for(tmp_path, tmp_path / CACHE) == asked


async def test_paid_labels_in_a_store_are_copied(tmp_path: Path) -> None:
    store = (unpack_sample("label-cache", "6a2ee15", tmp_path) / CACHE).parent
    before = (tmp_path / CACHE).read_bytes()
    adopt_store(store, tmp_path / "new.sqlite")
    assert await asked_for(tmp_path, tmp_path / "new.sqlite") == [REFUSED]
    assert (tmp_path / CACHE).read_bytes() == before


async def test_a_cache_that_lies_in_the_store_is_not_copied_into_itself(tmp_path: Path, cache: Path) -> None:
    adopt_store(cache.parent, cache)
    assert await asked_for(tmp_path, cache) == []


async def test_a_damaged_cache_keeps_the_labels_in_its_pages(tmp_path: Path, cache: Path) -> None:
    cache.write_bytes(b"garbage!" * 512 + cache.read_bytes()[4096:])
    assert await asked_for(tmp_path, cache) == []


def test_a_kill_at_any_step_loses_nothing(cache: Path) -> None:
    states = states_during(lambda: answers_by_image(cache, MODEL), cache.parent)
    expected = answers_by_image(cache, MODEL)
    assert len(states) > 10
    assert list(expected.values()) == [1] * 6
    assert [answers_by_image(state / cache.name, MODEL) for state in states] == [expected] * len(states)


def test_several_may_open_it_at_once(cache: Path) -> None:
    with ThreadPoolExecutor(6) as pool:
        assert [*pool.map(lambda _: len(answers_by_image(cache, MODEL)), range(6))] == [6] * 6


def test_what_a_running_version_adds_is_judged_at_the_next_opening(cache: Path) -> None:
    with closing(sqlite3.connect(cache, isolation_level=None)) as old:
        with open_cache(cache, model="m", prompt="1-low") as today:
            today.keep({"known": RawLabel("cat")})
            rows = [("known", "dog", ""), ("paid", "dog", ""), ("cut", None, "refused")]
            old.executemany("INSERT OR IGNORE INTO answers VALUES (?, 'm', '1-low', ?, ?, 0, 0)", rows)
            old.execute("SELECT * FROM answers JOIN probabilities JOIN refusals").fetchall()
        with open_cache(cache, model="m", prompt="1-low") as today:
            assert today.find(["known", "paid", "cut"]) == {"known": RawLabel("cat"), "paid": RawLabel("dog")}


def test_a_local_model_keeps_only_the_labels_with_probabilities(cache: Path) -> None:
    version = "f" * 64
    execute(
        cache,
        f"""
        INSERT INTO answers VALUES ('a', 'm', '{version}', 'cat', '', 0, 0), ('b', 'm', '{version}', 'dog', '', 0, 0);
        INSERT INTO probabilities VALUES ('a', 'm', '{version}', '[["cat", 0.75]]', x'01');
        """,
    )
    with open_cache(cache, model="m", prompt=version) as today:
        assert today.find("ab") == {"a": RawLabel("cat", "", 0, 0, (("cat", 0.75),), b"\x01")}


def test_a_later_format_is_refused_untouched(cache: Path) -> None:
    execute(cache, "PRAGMA journal_mode = DELETE; PRAGMA user_version = 2")
    before = contents(cache.parent)
    with pytest.raises(LaterFormatError, match="has format 2"):
        answers_by_image(cache, MODEL)
    assert contents(cache.parent) == before


def test_a_later_migration_of_an_open_cache_is_not_taken_for_damage(cache: Path) -> None:
    with open_cache(cache, model=MODEL, prompt="") as today:
        execute(cache, "ALTER TABLE labels RENAME TO later; PRAGMA user_version = 2")
        with pytest.raises(LaterFormatError):
            today.find(["any"])
    with closing(sqlite3.connect(cache)) as database:
        assert database.execute("SELECT count(*) FROM later").fetchone() == (6,)
