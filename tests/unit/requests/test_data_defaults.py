"""Model and partition are chosen for the data of a run."""

from __future__ import annotations

import re
import shutil
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS, DEFAULT_USERS_DATA
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.manifest import load_manifest
from fedbus.data.dataset import HELD_OUT, Dataset, DatasetManifest, ExampleEntry, load_dataset, write_dataset
from fedbus.data.partition import partition
from fedbus.data.tables.schema import TableSchema
from fedbus.preparing.checks.unused_examples import describe_unused, unused_in
from fedbus.preparing.models.default import ensure_artifacts, fits
from fedbus.requests.data_defaults import PartitionChoice, partition_for, partition_of_all, without_held_out


def write(folder: Path, owners: list[str | None]) -> Dataset:
    header = DatasetManifest(name="x", licence="x", notice="", classes=("a", "b"), values=1)
    entries = [ExampleEntry(id=str(at), source="", label="a", user=owner) for at, owner in enumerate(owners)]
    write_dataset(folder, header, entries, np.zeros((len(owners), 1), np.float32))
    return load_dataset(folder)


@pytest.mark.parametrize(
    ("owners", "given", "expected"),
    [
        ([None] * 2550, {}, (100, 26, "in-order")),
        ([None] * 2550, {"has_labeller": True}, (100, 20, "in-order")),
        ([None] * 2550, {"examples": 5}, (100, 5, "in-order")),
        ([f"p{row // 2}" for row in range(300)], {}, (150, 2, "by-user")),
        ([f"p{row // 2}" for row in range(2100)], {}, (96, 22, "by-user:11")),
        ([None] * 243, {}, (12, 21, "in-order")),
        ([None] * 45, {}, (11, 5, "in-order")),
        ([None] * 3, {}, (3, 1, "in-order")),
        ([None] * 243, {"users": 50}, (50, 5, "in-order")),
        ([None] * 243, {"examples": 80, "partition": "iid"}, (3, 80, "iid")),
        (["a"] * 7 + ["b"] * 3 + ["c"], {}, (3, 7, "by-user")),
        (["a"] * 7 + ["b"] * 3 + ["c"], {"users": 2, "examples": 5}, (2, 5, "by-user")),
        (["a"] * 7 + ["b"] * 3, {"partition": "iid"}, (10, 1, "iid")),
        (["a"] * 30, {}, (10, 3, "in-order")),
        (["a"] * 30 + [None] * 30, {}, (10, 6, "in-order")),
    ],
)
def test_the_chosen_partition_is_possible(
    owners: list[str | None], given: dict[str, Any], expected: tuple[int, int, str], tmp_path: Path
) -> None:
    data = write(tmp_path, owners)
    chosen = partition_for(data.manifest, **given)
    assert chosen == expected
    owned = partition(data, *chosen, seed=0)
    assert len(owned) == chosen.users
    if not given.keys() & {"examples", "has_labeller"}:
        assert sum(map(len, owned)) == len(owners)


@pytest.mark.parametrize(
    ("rows", "expected"), [(45, (10, 5)), (900, (10, 90)), (4100, (20, 205)), (30_000, (100, 300))]
)
def test_the_users_of_a_table_get_enough_rows_for_a_rare_class(rows, expected, tmp_path):
    table = TableSchema.model_validate(
        {
            "columns": [{"name": "smokes", "type": "yes-no"}],
            "label": {"name": "ill", "type": "classes", "classes": ["a", "b"]},
        }
    )
    manifest = write(tmp_path, [None] * rows).manifest.model_copy(update={"table": table})

    assert partition_for(manifest)[:2] == expected
    assert partition_for(manifest, users=30).users == 30


@pytest.mark.parametrize(
    ("owners", "given", "expected"),
    [
        ([None] * 3, {}, (3, 1)),
        ([None] * 45, {}, (10, 5)),
        ([None] * 300, {}, (14, 22)),
        ([None] * 450, {}, (20, 23)),
        ([None] * 45, {"examples": 20}, (3, 15)),
        ([None] * 45, {"users": 4}, (4, 12)),
        (["a"] * 7 + ["b"] * 3, {}, (2, 7)),
    ],
)
def test_a_partition_of_all_examples_has_few_large_users(owners, given, expected, tmp_path) -> None:
    assert partition_of_all(write(tmp_path, owners).manifest, **given)[:2] == expected


def test_a_number_of_users_may_count_the_held_out_owners(tmp_path: Path) -> None:
    data = write(tmp_path / "users", [*"aabc"])
    assert without_held_out(4, data.manifest, tmp_path / "users") == 4
    write(tmp_path / HELD_OUT, [*"cde"])
    assert [without_held_out(users, data.manifest, tmp_path / "users") for users in range(2, 7)] == [2, 3, 3, 3, 6]


@pytest.mark.parametrize(
    ("chosen", "used", "advice"),
    [
        ((3, 7, "by-user"), None, []),
        ((3, 2, "by-user"), 6, ["examples_per_user=7"]),
        ((2, 7, "by-user"), 14, ["users=3"]),
        ((2, 2, "by-user"), 4, ["users=3", "examples_per_user=7"]),
        ((4, 2, "iid"), 8, ["examples_per_user=6"]),
    ],
)
def test_unused_examples_are_counted_with_the_settings_that_use_all(chosen, used, advice, tmp_path) -> None:
    write(tmp_path, [*"abc" * 7])
    sentence = unused_in(tmp_path, PartitionChoice(*chosen), 0)
    assert f"{used} of the 21" in sentence if used else not sentence
    assert re.findall("`(.*?)`", sentence) == advice


def test_a_class_that_no_user_gets_is_named(tmp_path: Path) -> None:
    header = DatasetManifest(name="x", licence="x", notice="", classes=("rare", "usual"), values=1)
    entries = [ExampleEntry(id=str(at), source="", label=label) for at, label in enumerate(["usual", "rare"] * 2)]
    write_dataset(tmp_path, header, entries, np.zeros((4, 1), np.float32))
    for owned, is_named in (([[0], [2]], True), ([[0], [1]], False)):
        sentence = describe_unused(load_dataset(tmp_path), owned, PartitionChoice(2, 1, "iid"))
        assert ("rare" in sentence, "usual" in sentence) == (is_named, False)


def test_the_choice_is_shown_with_its_options() -> None:
    assert str(PartitionChoice(3, 7, "by-user")) == (
        "3 users with up to 7 examples each (`users=3` `examples_per_user=7` `sources.partition=by-user`)"
    )


def test_artifacts_that_fit_the_data_are_used_and_others_are_kept(tmp_path: Path) -> None:
    lines: list[str] = []
    assert ensure_artifacts(DEFAULT_USERS_DATA, report=lines.append) == DEFAULT_ARTIFACTS
    data = write(tmp_path / "users", [None] * 5)
    assert not fits(load_manifest(DEFAULT_ARTIFACTS, verify=False), data.manifest)
    shutil.copytree(DEFAULT_ARTIFACTS, tmp_path / "model")
    with pytest.raises(ExportError, match=r"model.*not fit") as refused:
        ensure_artifacts(tmp_path / "users", report=lines.append)
    assert "`sources.artifacts`" in refused.value.hint
    assert lines == []
