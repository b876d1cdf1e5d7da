"""`fedbus model predict` gives new photos, rows and texts the answers that the run has measured."""

from __future__ import annotations

import csv
import json
import os
import re
import subprocess
import sys
from pathlib import Path

import numpy as np
import onnx
import pandas as pd
import pytest
from PIL import Image

from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.artifacts.errors import ModelExportError
from fedbus.artifacts.exported.image_prediction import InferenceModel
from fedbus.bus.process.outputs import OutputTakenError
from fedbus.data.dataset import load_dataset
from fedbus.data.errors import TableError
from fedbus.data.image_format import Resizing
from fedbus.data.images.writing import Target, prepare
from fedbus.data.preparing.class_folders import folder_sources
from fedbus.models.export import INFERENCE, write_model
from fedbus.models.prediction.examples import PredictionError
from fedbus.models.run_model import ExportFormat
from tests.support.exported_models import model_of, predicted, typed
from tests.support.small_data import few_held_out
from tests.support.text_sites import built_encoder, write_messages
from tests.unit.data.pictures import picture, save

ONE_WORKER = ("--users", 2, "--workers", 1, "--seed", 0)


@pytest.fixture(scope="module")
def model(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("model")
    write_model(model_of(DEFAULT_ARTIFACTS), folder, [ExportFormat.ONNX])
    return folder


def score_of_result(run: Path) -> dict:
    """Return the scores of the result's round on all test examples."""
    report = json.loads((run / "report.json").read_bytes())
    return next(scores for scores in report["rounds"] if scores["round"] == report["result"]["round"])


def test_unreadable_files_are_named_and_the_others_predicted(model: Path, tmp_path: Path) -> None:
    for name in ("a.jpg", "deep/ä, b.png", "=1+1.webp", ".hidden.png"):
        save(picture(len(name)), tmp_path / name)
    (tmp_path / "cut.jpg").write_bytes((tmp_path / "a.jpg").read_bytes()[:900])
    (tmp_path / "notes.txt").write_text("no photo")
    (tmp_path / "empty.png").touch()
    os.mkfifo(tmp_path / "pipe.png")
    # The second call meets its own file among the photos.
    for _ in range(2):
        printed = typed("model", "predict", model, tmp_path, "-o", tmp_path / "out.csv").stderr
    header, *rows = csv.reader((tmp_path / "out.csv").read_text().splitlines())
    assert header == ["file", "class", "probability"]
    assert [row[0] for row in rows] == ["'=1+1.webp", "a.jpg", "deep/ä, b.png"]
    assert all(0.1 <= float(row[2]) <= 1 for row in rows)
    assert re.findall("skipped (.*?):", printed) == ["cut.jpg", "empty.png", "notes.txt", "pipe.png"]
    assert "3 predictions, and 4 files without one" in printed
    assert [list(row.values()) for row in predicted(model / INFERENCE, tmp_path / "a.jpg")] == [rows[1]]


def test_mistakes_are_refused_and_leave_no_file(model: Path, tmp_path: Path) -> None:
    table = tmp_path / "rows.csv"
    table.write_text("a,b\n1,2\n")
    for source in (table, tmp_path / "missing"):
        with pytest.raises(PredictionError, match=source.name):
            typed("model", "predict", model, source, "-o", tmp_path / "out.csv")
    assert list(tmp_path.iterdir()) == [table]
    with pytest.raises(OutputTakenError):
        typed("model", "predict", model, tmp_path, "-o", table)
    with pytest.raises(PredictionError, match="has no exported model"):
        typed("model", "predict", tmp_path, model)
    (tmp_path / "alone.onnx").write_bytes((model / INFERENCE).read_bytes())
    with pytest.raises(PredictionError, match=r"model_info\.json is missing"):
        typed("model", "predict", tmp_path / "alone.onnx", table)
    (tmp_path / "alone.onnx").write_text("no graph")
    with pytest.raises(ModelExportError):
        typed("model", "predict", tmp_path / "alone.onnx", table)


def test_predicting_loads_no_torch(model: Path, tmp_path: Path) -> None:
    words = ["model", "predict", str(model), str(save(picture(0), tmp_path / "a.png"))]
    program = f"import sys\nfrom fedbus.cli.main import app\napp({words}, standalone_mode=False)\n"
    check = "assert not {'torch', 'transformers'} & sys.modules.keys()"
    assert "a.png" in subprocess.check_output([sys.executable, "-c", program + check], text=True)


def test_deep_photos_are_scaled_and_cropped_as_in_the_training(tmp_path: Path) -> None:
    sample = load_dataset(few_held_out())
    for number, (image, entry) in enumerate(zip(sample.images, sample.manifest.entries, strict=True)):
        # Most photos are so dark that they would seem to have fewer bits than the others.
        values = np.pad(image[..., 0].astype(np.uint16) * (16 if number % 4 == 0 else 7), ((0, 0), (9, 9)))
        save(Image.fromarray(values), tmp_path / "photos" / entry.label / f"{number}.png")
    target = Target(sample.manifest.image, Resizing(shortest_edge=28), sample.classes)
    prepare(folder_sources(tmp_path / "photos"), tmp_path / "data", target)
    data = ["--data", tmp_path / "data", "--held-out", tmp_path / "data", "--artifacts", DEFAULT_ARTIFACTS]
    typed("simulate", *data, *ONE_WORKER, "--rounds", 1, "-o", tmp_path / "run")

    trained = load_dataset(tmp_path / "data")
    logits = InferenceModel(tmp_path / "run" / INFERENCE).logits(trained.images)
    probabilities = np.exp(logits).max(axis=1) / np.exp(logits).sum(axis=1)
    expected = dict(zip((entry.source for entry in trained.manifest.entries), probabilities, strict=True))
    rows = predicted(tmp_path / "run", tmp_path / "photos")
    assert {row["file"]: float(row["probability"]) for row in rows} == pytest.approx(expected, abs=1e-4)
    assert "black, white = 0.0, 4095.0" in (tmp_path / "run" / "README.md").read_text()


def test_a_photo_without_a_known_grey_range_is_named(model: Path, tmp_path: Path) -> None:
    deep = save(Image.fromarray(np.full((9, 9), 4000, np.uint16)), tmp_path / "scan.png")
    assert "more than 8 bits, such as scan.png" in typed("model", "predict", model, deep).stderr


def write_flats(path: Path, seed: int) -> pd.DataFrame:
    draw = np.random.default_rng(seed)
    flats = pd.DataFrame({"area": draw.normal(80, 20, 300).round(4), "town": draw.choice(["Bonn", "Ulm"], 300)})
    flats["rent"] = (10 * flats.area + 200 * (flats.town == "Ulm") + draw.normal(0, 60, 300)).round(2)
    flats["dear"] = np.where(flats.rent > 900, "dear", "cheap")
    flats.to_csv(path, index=False)
    return flats


@pytest.mark.large
@pytest.mark.parametrize("fit", [(), ("--model", "linear")], ids=["network", "fit"])
@pytest.mark.parametrize("label", ["dear", "rent"])
@pytest.mark.in_ci("dear-fit", "rent-network")
def test_rows_without_labels_get_the_score_of_the_run(fit: tuple, label: str, tmp_path: Path) -> None:
    write_flats(tmp_path / "old.csv", 0)
    new = write_flats(tmp_path / "new.csv", 1)
    columns = ["--label", label, "--column", "area", "--column", "town", "--held-out", tmp_path / "new.csv"]
    typed("data", "prepare", tmp_path / "old.csv", *columns, "-o", tmp_path / "data")
    run = tmp_path / "run"
    typed(
        "simulate",
        "--data",
        tmp_path / "data" / "users",
        *ONE_WORKER,
        *(fit or ("--rounds", 3)),
        "--include",
        "all",
        "-o",
        run,
    )
    # Another program has saved the new rows, and the last one has a missing value.
    rows = pd.concat([new[["town", "area"]], pd.DataFrame({"town": ["Ulm"]})])
    rows.to_csv(tmp_path / "rows.csv", index=False, sep=";", decimal=",")

    *answers, with_missing = predicted(run, tmp_path / "rows.csv")
    assert with_missing["row"] == "302"
    assert all(with_missing.values()) == (not fit)
    score = score_of_result(run)
    if label == "dear":
        assert np.mean([row["class"] for row in answers] == new.dear) == pytest.approx(score["accuracy"])
    else:
        error = np.abs([float(row["estimate"]) for row in answers] - new.rent).mean()
        assert error == pytest.approx(score["mean_absolute_error"], rel=0.05)
    assert predicted(run / "recording.jsonl.gz", tmp_path / "rows.csv") == [*answers, with_missing]
    onnx.checker.check_model(run / INFERENCE, full_check=True)

    if not fit:
        printed = typed("model", "export", run, "--round", "best", "--format", "int8", "-o", tmp_path / "small").stdout
        of_file, of_run = map(float, re.search(r"; \S+ ([\d.]+).* measured ([\d.]+)", printed).groups())
        assert of_file == pytest.approx(of_run, rel=0.03)
    new[["town"]].to_csv(tmp_path / "rows.csv", index=False)
    with pytest.raises(TableError, match="area") as refused:
        predicted(run, tmp_path / "rows.csv")
    assert "--" not in refused.value.hint


@pytest.mark.large
@pytest.mark.parametrize("fit", ["linear", "additive"])
def test_only_an_exact_regression_has_no_answer_for_a_missing_value_and_empty_rows_stay(
    fit: str, tmp_path: Path
) -> None:
    flats = write_flats(tmp_path / "old.csv", 0)
    flats.assign(area=flats.area.mask(flats.index % 7 == 0)).to_csv(tmp_path / "old.csv", index=False)
    columns = ["--label", "rent", "--column", "area", "--column", "town", "--held-out", 0.2]
    typed("data", "prepare", tmp_path / "old.csv", *columns, "-o", tmp_path / "data")
    typed("simulate", "--data", tmp_path / "data" / "users", *ONE_WORKER, "--model", fit, "-o", tmp_path / "run")
    mean = json.loads((tmp_path / "run" / "schema.json").read_bytes())["columns"][0]["gap"]
    (tmp_path / "rows.csv").write_text(f"area,town\n{mean},Ulm\n,\n\n,a footnote\n,Ulm\n")
    first, *empty, last = predicted(tmp_path / "run", tmp_path / "rows.csv")
    if fit == "linear":
        assert last["estimate"] == ""
    else:
        assert float(last["estimate"]) == pytest.approx(float(first["estimate"]), rel=0.05)
    assert empty == [{"row": number, "estimate": ""} for number in "345"]


@pytest.mark.parametrize("takes_bytes", [False, True])
def test_texts_in_a_table_on_lines_and_in_files_get_the_accuracy_of_the_run(
    takes_bytes: bool, built_once, tmp_path: Path
) -> None:
    for seed, name in enumerate(("old.csv", "new.csv")):
        write_messages(tmp_path / name, seed)
    artifacts = () if takes_bytes else ("--artifacts", built_encoder(built_once) / "artifacts")
    typed("data", "prepare", tmp_path / "old.csv", "--held-out", tmp_path / "new.csv", *artifacts, "-o", tmp_path / "d")
    run = tmp_path / "run"
    typed("simulate", "--data", tmp_path / "d" / "users", *artifacts, *ONE_WORKER, "--rounds", 2, "-o", run)
    new = pd.read_csv(tmp_path / "new.csv")
    classes = [row["class"] for row in predicted(run, tmp_path / "new.csv")]
    assert np.mean(classes == new.label) == pytest.approx(score_of_result(run)["accuracy"], abs=0.02)

    (tmp_path / "lines.txt").write_text("\r\n".join([*new.text, "", "prize"]), "utf-16")
    on_lines = predicted(run, tmp_path / "lines.txt")
    assert [row["class"] for row in on_lines[:-1]] == [*classes, ""]
    (tmp_path / "mails").mkdir()
    for number, text in enumerate(new.text):
        (tmp_path / "mails" / f"{number:03}.eml").write_text(text + "\n")
    save(picture(0), tmp_path / "mails" / "attached.png")
    assert [row["class"] for row in predicted(run, tmp_path / "mails")] == classes
    if not takes_bytes:
        (run / "tokenizer.json").unlink()
        with pytest.raises(PredictionError, match="tokenizer"):
            predicted(run, tmp_path / "new.csv")
