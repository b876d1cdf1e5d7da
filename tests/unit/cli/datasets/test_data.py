from __future__ import annotations

import base64
import io
import json
import os
import shlex
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import typer
from PIL import Image
from typer.main import get_command
from typer.testing import CliRunner, Result

from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.cli.main import app as fedbus
from fedbus.data.dataset import load_dataset
from fedbus.data.errors import ExchangeError, PartitionError, PreparationError, SourceMissingError
from fedbus.data.fashion_mnist import USERS
from fedbus.data.images.json_files import IMAGES_NAME, LABELS_NAME, import_sources
from tests.support.folders import names_in
from tests.unit.data.pictures import picture, save


def run(*arguments: object) -> Result:
    return CliRunner(env={"COLUMNS": "200"}).invoke(fedbus, ["data", *map(str, arguments)])


def test_prepare_takes_the_models_resolution_and_says_what_it_left_out(tmp_path: Path) -> None:
    save(picture(1), tmp_path / "in" / "bag" / "1.jpg")
    save(picture(2), tmp_path / "in" / "spoon [bold]" / "2.jpg")
    (tmp_path / "in" / "note.txt").write_text("text")
    result = run("prepare", tmp_path / "in", "--out", tmp_path / "out", "--artifacts", DEFAULT_ARTIFACTS)
    assert result.exit_code == 0, result.exception
    assert "2 images of 28x28x1, 1 labelled with one of 10 classes" in result.stdout
    assert "skipped note.txt" in result.stdout
    assert "spoon [bold]" in result.stdout
    assert load_dataset(tmp_path / "out").manifest.name == "in"


def test_prepare_without_a_model_takes_folder_names_as_classes(tmp_path: Path) -> None:
    save(picture(1), tmp_path / "in" / "spoon" / "1.jpg")
    result = run("prepare", tmp_path / "in", "-o", tmp_path / "out")
    assert result.exit_code == 0
    assert load_dataset(tmp_path / "out").classes == ("spoon",)
    assert "training needs at least two classes; this dataset has 1" in result.stdout
    assert "fedbus artifacts build" not in result.stdout


def test_who_has_other_classes_than_the_default_model_is_told_commands_that_run(tmp_path: Path) -> None:
    for seed, name in enumerate(("spoon", "fork", "knife", "cup")):
        save(picture(seed), tmp_path / "the kitchen" / name / "1.jpg")
    result = run("prepare", tmp_path / "the kitchen", "-o", tmp_path / "out", "--held-out", 0.25)
    _, build, again, _ = (parsed(line) for line in result.stdout.splitlines() if line.startswith("  fedbus"))
    assert build["labels"] == tmp_path / "out" / "users"
    assert (again["source"], again["held_out"], again["model"]) == (
        tmp_path / "the kitchen",
        "0.25",
        build["directory"],
    )


@pytest.mark.parametrize(("mode", "shape"), [("L", "28x28x1"), ("RGB", "64x64x3")])
def test_only_grey_images_with_the_classes_of_the_default_model_get_its_format(
    mode: str, shape: str, tmp_path: Path
) -> None:
    for at, name in enumerate(load_dataset(USERS).classes):
        save(picture(at).convert(mode), tmp_path / "in" / name / "1.jpg")
    result = run("prepare", tmp_path / "in", "-o", tmp_path / "out")
    assert f"10 images of {shape}" in result.stdout
    assert ("the default model can train on this dataset" in result.stdout) == (mode == "L")


def test_a_folder_for_validation_is_held_out_if_there_is_no_test_part(tmp_path: Path) -> None:
    for seed, part in enumerate(("train", "val")):
        save(picture(seed), tmp_path / part / "spoon" / "1.jpg")
    assert "its validation part for testing" in run("prepare", tmp_path, "-o", tmp_path / "out").stdout
    sources = [load_dataset(tmp_path / "out" / name).manifest.entries[0].source for name in ("users", "held_out")]
    assert sources == ["train/spoon/1.jpg", "val/spoon/1.jpg"]


def parsed(line: str) -> dict[str, Any]:
    """What a command would be given, without running it; raises where it lacks an option or knows one not."""
    words = shlex.split(line)[1:]
    command: Any = get_command(fedbus)
    while hasattr(command, "get_command"):
        command = command.get_command(typer.Context(command), words.pop(0))
    return dict(command.make_context("", words).params)


def test_classes_of_the_default_model_come_in_its_order(tmp_path: Path) -> None:
    known = load_dataset(USERS).classes
    for at, name in enumerate(known):
        save(picture(at).convert("L"), tmp_path / "in" / name / "1.jpg")
    run("prepare", tmp_path / "in", "-o", tmp_path / "out")
    made = load_dataset(tmp_path / "out")
    assert made.classes == known != tuple(sorted(known))
    # Not class by class as they lay there: the next ones of each user are to be of several.
    labels = [entry.label for entry in made.manifest.entries]
    assert sorted(labels, key=str) != labels != list(known)


def test_pictures_for_users_and_to_evaluate_on_have_the_same_classes(tmp_path: Path) -> None:
    for at, name in enumerate(("spoon", "fork", "knife", "cup")):
        save(picture(at), tmp_path / "in" / name / "1.jpg")
    result = run("prepare", tmp_path / "in", "-o", tmp_path / "out", "--held-out", 0.25)
    assert result.exit_code == 0, result.exception
    users, held_out = load_dataset(tmp_path / "out" / "users"), load_dataset(tmp_path / "out" / "held_out")
    assert (len(users), len(held_out)) == (3, 1)
    assert users.classes == held_out.classes == ("cup", "fork", "knife", "spoon")
    save(picture(9), tmp_path / "more" / "Cup" / "1.jpg")
    run("prepare", tmp_path / "in", "-o", tmp_path / "both", "--held-out", tmp_path / "more")
    assert load_dataset(tmp_path / "both" / "users").classes == ("cup", "fork", "knife", "spoon")
    assert [entry.label for entry in load_dataset(tmp_path / "both" / "held_out").manifest.entries] == ["cup"]
    save(picture(9), tmp_path / "more" / "plate" / "1.jpg")
    refused = run("prepare", tmp_path / "in", "-o", tmp_path / "both", "--held-out", tmp_path / "more").exception
    assert isinstance(refused, PreparationError)
    assert "has plate, which no user has; the users have cup, fork, knife, spoon" in refused.message


def test_prepare_says_how_to_add_labels_to_images_without_any(tmp_path: Path) -> None:
    for seed in (1, 2):
        save(picture(seed), tmp_path / "in" / f"{seed}.jpg")
    result = run("prepare", tmp_path / "in", "-o", tmp_path / "out")
    assert "2 images of 64x64x3, without labels. To add labels, use a folder for each class" in result.stdout


def test_a_table_becomes_vectors_that_belong_to_its_users(tmp_path: Path) -> None:
    rows = [f"{at * at % 89},{at % 7},{'ab'[at % 2]},user {at % 3}" for at in range(100)]
    (tmp_path / "people.csv").write_text("\n".join(["age,size,label,who", *rows]))
    out = tmp_path / "people"
    options = ("--user", "who", "--standardise", "--held-out", 0.2, "--licence", "CC0-1.0")
    result = run("prepare", tmp_path / "people.csv", "-o", out, *options)
    assert result.exit_code == 0, result.exception
    assert "users: 80 vectors of 2 values, all labelled with one of 2 classes: a, b" in result.stdout
    users = load_dataset(out / "users")
    assert users.manifest.licence == "CC0-1.0"
    assert abs(float(users.examples.mean())) < 1e-6
    assert load_dataset(out / "held_out").manifest.scaling == users.manifest.scaling is not None
    shown = run(
        "partition", out / "users", "--scheme", "by-user", "--users", 3, "--examples", 9, "-o", tmp_path / "p.json"
    )
    assert shown.exit_code == 0, shown.exception
    shares = json.loads((tmp_path / "p.json").read_text())["users"]
    owners = {entry.id: entry.user for entry in users.manifest.entries}
    assert [{owners[id_] for id_ in ids} for ids in shares.values()] == [{"user 0"}, {"user 1"}, {"user 2"}]
    assert [len(ids) for ids in shares.values()] == [9, 9, 9]


def test_a_text_becomes_windows_of_the_length_that_was_asked_for(tmp_path: Path) -> None:
    (tmp_path / "play.txt").write_text("ROMEO:\nIs the day so young?\nJULIET:\nIt is the lark.\n" * 9)
    result = run("prepare", tmp_path / "play.txt", "-o", tmp_path / "out", "--tokens", 16, "--user-pattern", "(.+):")
    assert result.exit_code == 0, result.exception
    dataset = load_dataset(tmp_path / "out")
    assert dataset.examples.shape[1:] == (16,)
    assert {entry.user for entry in dataset.manifest.entries} == {"ROMEO", "JULIET"}


def test_the_environment_names_the_folder_that_vectors_are_made_of(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("FEDBUS_FASHION_MNIST", str(tmp_path))
    result = run("sample", "vectors", "-o", tmp_path / "out")
    assert isinstance(result.exception, SourceMissingError)
    assert str(tmp_path) in result.exception.message


@pytest.mark.large
def test_a_sample_is_two_datasets(tmp_path: Path) -> None:
    result = run("sample", "vectors", "-o", tmp_path)
    assert result.exit_code == 0, result.exception
    for folder in ("users", "held_out"):
        made = load_dataset(tmp_path / folder)
        assert made.examples.shape == (len(made), 784)
        assert (made.manifest.licence, made.classes) == ("MIT", load_dataset(USERS).classes)
    assert run("sample", "music", "-o", tmp_path).exit_code == 2


def test_a_folder_has_one_dataset_or_two_and_never_both(tmp_path: Path) -> None:
    (tmp_path / "a.csv").write_text("a,y\n" + "1,2\n3,4\n" * 9)
    save(picture(1), tmp_path / "in" / "bag" / "1.jpg")
    save(picture(2), tmp_path / "in" / "cup" / "2.jpg")
    out = tmp_path / "out"
    for source, options, expected in (
        ("a.csv", ("--held-out", 0.5), {"users", "held_out"}),
        ("in", (), {"manifest.json", "images-00000.safetensors"}),
        ("a.csv", (), {"manifest.json", "schema.json", "vectors-00000.safetensors"}),
        ("in", ("--held-out", 0.5), {"users", "held_out"}),
    ):
        result = run("prepare", tmp_path / source, "-o", out, *options)
        assert result.exit_code == 0, result.exception
        assert set(names_in(out)) == expected
    (out / "users" / "notes.txt").write_text("mine")
    assert f"removed the earlier dataset in {out / 'users'}\n" in run("prepare", tmp_path / "a.csv", "-o", out).stdout
    assert [path.name for path in (out / "users").iterdir()] == ["notes.txt"]


@pytest.mark.parametrize("share", ["0", "1", "-1", "nan", "20%", "0,2"])
def test_a_share_that_is_none_is_refused(share: str, tmp_path: Path) -> None:
    (tmp_path / "a.csv").write_text("a,y\n1,2\n3,4\n")
    assert run("prepare", tmp_path / "a.csv", "-o", tmp_path / "out", "--held-out", share).exit_code == 2
    assert not (tmp_path / "out").exists()


def test_a_source_and_what_is_held_out_are_of_one_form(tmp_path: Path) -> None:
    (tmp_path / "a.csv").write_text("a,y\n1,2\n3,4\n")
    save(picture(1), tmp_path / "in" / "bag" / "1.jpg")
    for one, other in (("a.csv", "in"), ("in", "a.csv")):
        result = run("prepare", tmp_path / one, "-o", tmp_path / "out", "--held-out", tmp_path / other)
        assert isinstance(result.exception, PreparationError)
        assert "must both be images, or both" in result.exception.message


def test_duplicates_prints_writes_and_moves(tmp_path: Path) -> None:
    for name in ("a", "b"):
        save(picture(1), tmp_path / "in" / f"{name}.png")
    result = run("duplicates", tmp_path / "in", "--out", tmp_path / "d.json", "--remove")
    assert result.exit_code == 0, result.exception
    assert "2 images compared, 1 groups of duplicates, 1 can be removed" in result.stdout
    groups = json.loads((tmp_path / "d.json").read_text())["groups"]
    assert [image["path"] for image in groups[0]["images"]] == ["a.png", "b.png"]
    assert (tmp_path / "in.duplicates" / "b.png").is_file()


def test_partition_prints_draws_and_writes_who_has_what(tmp_path: Path) -> None:
    chart, shares = tmp_path / "p.png", tmp_path / "p.json"
    options = ("--users", 7, "--examples", 30, "--scheme", "pathological:3", "--picture", chart, "--out", shares)
    result = run("partition", USERS, *options)
    assert result.exit_code == 0, result.exception
    assert "user-006" in result.stdout
    assert "ankle boot" in result.stdout
    with Image.open(chart) as image:
        assert image.format == "PNG"
        assert len(np.unique(np.asarray(image.convert("L")))) > 10
    users = json.loads(shares.read_text())["users"]
    assert [len(ids) for ids in users.values()] == [30] * 7
    known = {entry.id for entry in load_dataset(USERS).manifest.entries}
    assert known >= {name for ids in users.values() for name in ids}


def test_partition_of_too_few_images_is_refused() -> None:
    assert isinstance(run("partition", USERS, "--users", 106).exception, PartitionError)


def test_export_and_import_give_the_same_images_and_labels(tmp_path: Path) -> None:
    assert run("export", USERS, "-o", tmp_path / "files").exit_code == 0
    labels = json.loads((tmp_path / "files" / LABELS_NAME).read_text())
    assert labels["train-40000"] == "sneaker"
    result = run("import-json", tmp_path / "files", "-o", tmp_path / "back", "--model", DEFAULT_ARTIFACTS)
    assert result.exit_code == 0, result.exception
    before, after = load_dataset(USERS), load_dataset(tmp_path / "back")
    assert np.array_equal(before.images, after.images)
    assert np.array_equal(before.labels, after.labels)
    assert [entry.id for entry in before.manifest.entries] == [entry.id for entry in after.manifest.entries]


def test_import_skips_broken_images_and_keeps_the_rest(tmp_path: Path) -> None:
    stream = io.BytesIO()
    picture(1).save(stream, "JPEG")
    text = base64.b64encode(stream.getvalue()).decode()
    images = {
        "good": f"data:image/jpeg;base64,{text}",
        "bare": text,
        "broken": "data:image/png;base64,####",
        "cut": f"data:image/jpeg;base64,{text[: len(text) // 8 * 4]}",
        "link": "data:text/plain,hello",
    }
    (tmp_path / IMAGES_NAME).write_text(json.dumps(images))
    assert run("import-json", tmp_path, "-o", tmp_path / "out").exit_code == 0
    manifest = load_dataset(tmp_path / "out").manifest
    assert [entry.id for entry in manifest.entries] == ["good", "bare"]
    assert {entry.source for entry in manifest.skipped} == {"broken", "cut", "link"}


@pytest.mark.parametrize(
    ("images", "labels", "reason"),
    [
        (None, None, "cannot read"),
        ("{", None, "cannot read"),
        ([1], None, "not a JSON object"),
        ({"a": 1}, None, "has values that are not strings, for 1 images: a"),
        ({"a": "x"}, {"b": "cat"}, "such as 'b'"),
    ],
)
def test_files_that_do_not_fit_are_refused(images: Any, labels: Any, reason: str, tmp_path: Path) -> None:
    if images is not None:
        (tmp_path / IMAGES_NAME).write_text(images if isinstance(images, str) else json.dumps(images))
    if labels is not None:
        (tmp_path / LABELS_NAME).write_text(json.dumps(labels))
    error = run("import-json", tmp_path, "-o", tmp_path / "out").exception
    assert isinstance(error, ExchangeError)
    assert reason in error.message


def test_labels_that_are_no_class_or_several_are_named(tmp_path: Path) -> None:
    save(picture(1), tmp_path / "in" / "spoon" / "1.jpg")
    save(picture(2), tmp_path / "in" / "bag" / "2.jpg")
    assert run("prepare", tmp_path / "in", "-o", tmp_path / "plain").exit_code == 0
    assert run("export", tmp_path / "plain", "-o", tmp_path / "files").exit_code == 0
    result = run("import-json", tmp_path / "files", "-o", tmp_path / "back", "--model", DEFAULT_ARTIFACTS)
    assert "1 labelled with one of 10 classes" in result.stdout
    assert "no label for images of these classes, which the model does not have: spoon" in result.stdout


def test_file_names_with_line_breaks_and_other_bytes_stay_on_their_line(tmp_path: Path) -> None:
    for number, name in enumerate((b"a\nb \xff [red].png", b"c\x1b[2J.png")):
        stream = io.BytesIO()
        picture(1).save(stream, "PNG")
        folder = tmp_path / f"in\n{number}"
        folder.mkdir()
        Path(os.fsdecode(os.fsencode(folder) + b"/" + name)).write_bytes(stream.getvalue())
        (folder / "no\npicture.txt").write_bytes(b"\0")
    result = run("duplicates", *tmp_path.glob("in*"), "--out", tmp_path / "d.json", "--remove")
    assert result.exit_code == 0, result.exception
    lines = result.stdout.splitlines()
    assert [line.split()[0] for line in lines[:1]] == ["exact,"]
    assert len(lines) == 1 + 2 + 1 + 1 + 2 + 1, lines
    assert r"a\nb \udcff [red].png  120x90  " in result.stdout
    assert r"c\x1b[2J.png  120x90  " in result.stdout
    assert "\x1b" not in result.stdout
    groups = json.loads((tmp_path / "d.json").read_text())["groups"]
    assert {image["path"] for image in groups[0]["images"]} == {"a\nb \udcff [red].png", "c\x1b[2J.png"}
    save(picture(1), tmp_path / "in\n0" / "good.png")
    prepared = run("prepare", tmp_path / "in\n0", "-o", tmp_path / "out")
    assert r"skipped no\npicture.txt" in prepared.stdout


def test_import_names_what_has_no_text_and_reads_what_windows_wrote(tmp_path: Path) -> None:
    (tmp_path / IMAGES_NAME).write_text("\ufeff{}", encoding="utf-8")
    assert import_sources(None, tmp_path / IMAGES_NAME) == []
    (tmp_path / LABELS_NAME).write_text('{"a": "cat", "b": null}', encoding="utf-8")
    with pytest.raises(ExchangeError, match=r"not strings.*: b"):
        import_sources(tmp_path / LABELS_NAME, tmp_path / IMAGES_NAME)
