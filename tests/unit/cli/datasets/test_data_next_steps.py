"""The commands that ``fedbus data prepare`` prints work when they are pasted."""

from __future__ import annotations

import json
import shlex
from pathlib import Path

import pytest
from typer.testing import CliRunner

from fedbus.cli.main import app
from fedbus.data.dataset import load_dataset
from tests.unit.data.pictures import picture, save


def run(command: str) -> str:
    result = CliRunner(env={"COLUMNS": "200"}).invoke(app, shlex.split(command)[1:])
    assert result.exit_code == 0, result.exception
    return result.stdout


def commands(printed: str) -> list[str]:
    return [line.strip() for line in printed.splitlines() if line.startswith("  fedbus")]


def save_photos() -> None:
    for at in range(8):
        save(picture(at), Path("my photos") / ("spoon", "fork")[at % 2] / f"{at}.jpg")


@pytest.mark.parametrize("options", ["", " --held-out 0.25"])
def test_images_can_be_prepared_again_for_the_suggested_model(
    options: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    save_photos()
    printed = run(f"fedbus data prepare 'my photos' -o data{options}")
    *_, build, again = (line for line in commands(printed) if " demo " not in line)
    assert ("fedbus demo --data data/users --artifacts vit-head" in printed) == ("--held-out" in options)
    # In place of the build, which needs torch and a model from the hub: the format and the classes of its result.
    words = shlex.split(build)
    model, dataset = (Path(words[words.index(option) + 1]) for option in ("-o", "--labels"))
    classes = load_dataset(dataset).classes
    model.mkdir()
    config = {"image_size": 32, "num_channels": 3, "id2label": dict(enumerate(classes))}
    (model / "config.json").write_text(json.dumps(config))
    run(again)
    run(again)
    assert load_dataset(dataset).images.shape == (6 if options else 8, 32, 32, 3)
    assert load_dataset(dataset).classes == classes == ("fork", "spoon")


def test_the_first_commands_hold_out_examples_with_the_same_options_and_train(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    rows = [f"{at},{at % 3},{at % 5},{'ab'[at % 2]}" for at in range(20)]
    Path("my table.csv").write_text("\n".join(["size,b c,d,kind", *rows]))
    options = "--label kind --column size --column 'b c' --no-standardise --seed 3 --licence MIT"
    again, demo = commands(run(f"fedbus data prepare 'my table.csv' -o data {options}"))
    assert commands(run(again)) == [demo] == ["fedbus demo --data data/users"]
    manifest = load_dataset(Path("data/users")).manifest
    assert (len(manifest.entries), manifest.values, manifest.scaling, manifest.licence) == (16, 2, None, "MIT")
    assert len(load_dataset(Path("data/held_out"))) == 4


@pytest.mark.parametrize(("mode", "side", "shape"), [("RGB", 90, (64, 64, 3)), ("L", 20, (20, 20, 1))])
def test_photos_keep_their_colours_for_the_model_that_the_demo_builds(
    mode: str, side: int, shape: tuple[int, ...], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    for at in range(8):
        save(picture(at, (side, side)).convert(mode), tmp_path / "photos" / "ab"[at % 2] / f"{at}.png")
    assert commands(run("fedbus data prepare photos -o data --held-out 0.25"))[0] == "fedbus demo --data data/users"
    for part in ("users", "held_out"):
        assert load_dataset(Path("data") / part).images.shape[1:] == shape


def test_the_command_for_a_table_beside_images_gives_them_their_labels(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    for at in range(12):
        save(picture(at), tmp_path / "scans" / "photos" / f"{at}.png")
    rows = [f"{at}.png,{('flu', 'none')[at % 2]},P{at % 4}" for at in range(12)]
    Path("scans/labels.csv").write_text("\n".join(["file,finding,patient", *rows]))
    (line,) = (line for line in run("fedbus data prepare scans -o data").splitlines() if "names these images" in line)
    run(line[line.index("fedbus data") :])
    assert load_dataset(Path("data")).classes == ("flu", "none")
    assert "it may be finding, patient: --label finding" in run("fedbus data prepare scans/labels.csv -o other")


def test_the_demo_leads_to_the_command_that_has_the_option_of_a_hint(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    rows = [f"{at * at % 53},{'ny'[at % 3 == 0]},{at * 7 % 41},{'ab'[at % 2]}" for at in range(60)]
    Path("my table.csv").write_text("\n".join(["age,smoker,pressure,ill", *rows]))
    error = CliRunner().invoke(app, ["demo", "--data", "my table.csv", "--clients", "native:1"]).exception
    assert "--label 'ill'" in error.hint
    run(f"{error.hint[error.hint.index('fedbus data prepare') :]} --label ill")
    assert load_dataset(Path("DIR/users")).classes == ("a", "b")
