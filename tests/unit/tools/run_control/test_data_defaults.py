"""Model and partition are chosen for the data of a run."""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS, DEFAULT_USERS_DATA
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.manifest import load_manifest
from fedbus.data.dataset import Dataset, DatasetManifest, ExampleEntry, load_dataset, write_dataset
from fedbus.data.partition import partition
from fedbus.data.tables.schema import TableSchema
from fedbus.tools.run_control.data_defaults import PartitionChoice, partition_for
from fedbus.tools.run_control.default_model import ensure_artifacts, fits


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
