from __future__ import annotations

import json
import zipfile
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import numpy as np
import pytest

from fedbus.artifacts.model_specs import VectorSpec
from fedbus.bus.process.outputs import OutputTakenError
from fedbus.data.dataset import load_dataset
from fedbus.data.errors import PreparationError, QuestionError, TableError
from fedbus.data.preparing.options import Preparation
from fedbus.preparing.datasets import from_files
from fedbus.preparing.datasets.folder import PreparedData
from fedbus.preparing.datasets.from_files import prepare_data
from tests.support.folders import names_in
from tests.unit.data.pictures import picture, save

ROWS = "".join(f"{at * 1.5},{('cook', 'nurse')[at % 2]},2024-05-{at:02},{'ab'[at % 2]}\n" for at in range(1, 25))
FIRST = "size,job,day,label\n" + ROWS
SECOND = "day;label;job;size\n13.05.2024;A;pilot;1,5\n14.05.2024;c;cook;3\n15.05.2024;b;Cook;100\n"


def prepare(source: str | Path, out: Path, *, options: dict[str, Any] | None = None, **fields: Any) -> PreparedData:
    if isinstance(source, str):
        path = out.parent / f"{out.name}.csv"
        path.write_text(source)
        source = path
    return prepare_data(Preparation(source, out, **options or {}, **fields))


def test_a_further_table_is_prepared_like_an_earlier_one(tmp_path: Path) -> None:
    first = prepare(FIRST, tmp_path / "first", held_out=0.25)
    users = first.manifests[0]
    # Another owner gets the file alone.
    alone = tmp_path / "schema.json"
    alone.write_bytes((tmp_path / "first" / "users" / "schema.json").read_bytes())
    for like in (tmp_path / "first", tmp_path / "first" / "users", tmp_path / "first" / "users" / "schema.json", alone):
        second = prepare(SECOND, tmp_path / "second", like=like)
        (manifest,) = second.manifests
        assert (manifest.table, manifest.scaling, manifest.classes) == (users.table, users.scaling, users.classes)
        assert manifest.scaling is not None
        raw = load_dataset(tmp_path / "second").examples * manifest.scaling.deviation + manifest.scaling.mean
        assert sorted(np.round(raw, 3).tolist()) == [[1.5, 0, 0, 1, 12], [100, 1, 0, 0, 14]]
        assert [entry.label for entry in sorted(manifest.entries, key=lambda entry: entry.id)] == ["a", "b"]
        assert {
            "skipped 1 row whose class the schema does not have: c",
            "job: 1 word not in the schema, such as 'pilot'",
            "size: 1 value outside 1.5 to 36",
        } <= set(second.notes)


def test_an_archive_gives_the_same_data_as_its_content(tmp_path: Path) -> None:
    plain = prepare(FIRST, tmp_path / "plain")
    with zipfile.ZipFile(tmp_path / "a.zip", "w") as archive:
        archive.write(tmp_path / "plain.csv", "export/plain.csv")
        archive.writestr("__MACOSX/export/._plain.csv", b"\0\1")
    with zipfile.ZipFile(tmp_path / "b.zip", "w") as archive:
        header, row, *_ = (tmp_path / "plain.csv").read_text().splitlines()
        archive.writestr("other.csv", f"{header}\n9{row}\n8{row}\n")
    packed = prepare(tmp_path / "a.zip", tmp_path / "packed", held_out=tmp_path / "b.zip")
    assert packed.manifests[0].name == "a.zip"
    assert [manifest.table for manifest in packed.manifests] == [plain.manifests[0].table] * 2


def test_an_edited_schema_decides_which_columns_are_read(tmp_path: Path) -> None:
    earlier = prepare(FIRST, tmp_path / "first").manifests[0]
    assert earlier.scaling is not None
    path = tmp_path / "first" / "schema.json"
    schema = json.loads(path.read_text())
    schema["columns"] = [column for column in schema["columns"] if column["name"] != "job"]
    path.write_text(json.dumps(schema))
    found = prepare(SECOND, tmp_path / "second", like=path).manifests[0].scaling
    assert found is not None
    assert found.columns == ("size", "day")
    assert found.mean == (earlier.scaling.mean[0], earlier.scaling.mean[-1])
    path.write_text("{}")
    with pytest.raises(PreparationError, match="not the schema"):
        prepare(SECOND, tmp_path / "second", like=path)


def test_images_like_earlier_ones_have_their_size_and_classes(tmp_path: Path) -> None:
    for at, name in enumerate(("cup", "fork")):
        save(picture(at), tmp_path / "in" / name / "1.png")
    save(picture(3), tmp_path / "more" / "Cup" / "1.png")
    first = prepare(tmp_path / "in", tmp_path / "first").manifests[0]
    second = prepare(tmp_path / "more", tmp_path / "second", like=tmp_path / "first").manifests[0]
    assert (second.image, second.classes) == (first.image, ("cup", "fork"))
    assert [entry.label for entry in second.entries] == ["cup"]
    prepare(FIRST, tmp_path / "table")
    with pytest.raises(PreparationError, match=r"images.*earlier dataset.*none"):
        prepare(tmp_path / "more", tmp_path / "third", like=tmp_path / "table")


def test_numbers_are_standardised_unless_they_are_for_a_model(tmp_path: Path) -> None:
    assert prepare(FIRST, tmp_path / "a").manifests[0].scaling is not None
    assert prepare(FIRST, tmp_path / "b", options={"standardise": False}).manifests[0].scaling is None


def test_a_model_gets_its_columns_and_a_warning_of_large_values(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    model = VectorSpec(architecture="mlp", values=2, classes=("b", "a"), parameters_total=1, licence="MIT")
    monkeypatch.setattr(from_files, "load_manifest", lambda path, verify: SimpleNamespace(model=model, files={}))
    table = "id,size,label\n" + "".join(f"{at * 7 % 31},{at * 100},{'ab'[at % 2]}\n" for at in range(9))
    found = prepare(table, tmp_path / "out", model=tmp_path)
    (manifest,) = found.manifests
    assert (manifest.values, manifest.classes, manifest.scaling) == (2, ("b", "a"), None)
    assert any(note.startswith("size goes up to 800") and "--standardise" in note for note in found.notes)
    with pytest.raises(PreparationError, match=r"1 values.*model.* 2 values"):
        prepare(table, tmp_path / "out", model=tmp_path, options={"column": ["size"]})


def test_a_dataset_is_replaced_only_after_the_new_one_was_read(tmp_path: Path) -> None:
    out = tmp_path / "out"
    prepare(FIRST, out)
    before = {path.name: path.read_bytes() for path in out.iterdir()}
    (tmp_path / "in").mkdir()
    (tmp_path / "in" / "a.png").write_bytes(b"no picture\0")
    for source, error in (
        ("a,b\n1,2\n", QuestionError),
        ("a,label\n,2\n", TableError),
        (tmp_path / "in", PreparationError),
    ):
        with pytest.raises(error):
            prepare(source, out)
        assert {path.name: path.read_bytes() for path in out.iterdir()} == before


def test_the_schema_of_a_table_is_removed_with_its_dataset(tmp_path: Path) -> None:
    out = tmp_path / "out"
    prepare(FIRST, out)
    assert json.loads((out / "schema.json").read_text())["columns"][0]["name"] == "size"
    (tmp_path / "text.txt").write_text("To be or not to be. " * 20)
    prepare(tmp_path / "text.txt", out)
    assert set(names_in(out)) == {"manifest.json", "tokens-00000.safetensors"}
    (out / "schema.json").write_text("mine")
    with pytest.raises(OutputTakenError, match=r"schema\.json"):
        prepare(FIRST, out)
    assert len(load_dataset(out)) > 0


def test_the_hint_names_the_option_that_conflicts_with_like(tmp_path: Path) -> None:
    prepare(FIRST, tmp_path / "first")
    with pytest.raises(PreparationError) as caught:
        prepare(SECOND, tmp_path / "second", like=tmp_path / "first", standardise=True)
    assert caught.value.hint == "use --like without --standardise"
