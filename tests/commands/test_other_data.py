"""The data recipes run as printed, with the real library `datasets`, and their results train."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import numpy as np
import pandas
import pytest
from PIL import Image
from scipy.io import wavfile

import fedbus
from tests.commands.conftest import ROOT
from tests.support.pypi import install_from_pypi

pytestmark = pytest.mark.docs
OWN_CODE = "Segmentation and other tasks"
"""The one recipe that is on the page about own code."""
(TEMPLATE,) = re.findall(rf"(?s)\n## {OWN_CODE}\n.*?(?=\n## )", (ROOT / "docs/use/own_code.md").read_text())
RECIPES = (ROOT / "docs/use/recipes.md").read_text().partition("## Other data and tasks")[0]
PAGE = RECIPES + (ROOT / "examples/recipes.md").read_text() + TEMPLATE
CODE = {part.partition("\n")[0]: re.findall(r"(?s)```python\n(.*?)```", part) for part in PAGE.split("\n## ")[1:]}
X = np.random.default_rng(0).normal(size=(400, 6))
ROW, HIGH = np.arange(400), X[:, 0] > 0
FORMS = {
    "A torch dataset": "16x16x3",
    "Labels in file names": "16x16x3",
    "Labels in a table of ids": "16x16x3",
    "Sound": "64x64x1",
    "Several labels": " 2 values",
    "Scores of texts or images": "texts",
    "A file of texts for each class": "texts",
    "Hours and weekdays": " 34 values",
    "Survival": " 2 values",
    "Ratings": " 3 values",
    "Pairs of sentences": "texts",
}
HUGGING_FACE = """
import numpy as np, pytest
from PIL import Image

assert (data.summary.examples, data.summary.held_out) == (320, 80)
assert "texts" in data.summary.form
pixels = np.random.default_rng(0).integers(0, 256, (12, 16, 16, 3), dtype=np.uint8)
features = datasets.Features(image=datasets.Image(), label=datasets.ClassLabel(names=["dog", "cat"]))
photos = datasets.Dataset.from_dict({"image": [*map(Image.fromarray, pixels)], "label": [0, 0, 1] * 4}, features)
hidden = photos.map(lambda row: {"label": -1})
splits = datasets.DatasetDict(train=photos.select(range(9)), test=hidden, validation=photos.select(range(9, 12)))
as_floats = lambda rows: {**rows, "image": [np.array(image).T / 255 for image in rows["image"]]}
for source in (splits, splits.with_format("numpy"), splits.with_transform(as_floats)):
    summary = fedbus.prepare(source).summary
    assert {found.name: (found.users, found.held_out) for found in summary.classes} == {"dog": (6, 2), "cat": (3, 1)}
    assert "16x16x3" in summary.form
with pytest.raises(fedbus.FedbusError, match="IterableDataset"):
    fedbus.prepare(photos.to_iterable_dataset())
assert fedbus.prepare(list(photos.to_iterable_dataset().take(10))).summary.examples == 8
"""


@pytest.fixture(autouse=True)
def _files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    inputs = {"a": X[:, 0], "b": X[:, 1]}
    texts = [f"film {at} was {'really good' if HIGH[at] else 'bad'}" for at in ROW]
    tables = {
        "reviews": {"review": texts, "mood": HIGH, "author": ROW // 20},
        "scores": {"review": texts, "score": 1 / (1 + np.exp(-X[:, 0]))},
        "traffic": {"time": pandas.date_range("2024", periods=400, freq="h"), "cars": ROW % 24 + X[:, 0]},
        "tags": {**inputs, "tags": np.where(HIGH, "dog|cat", "dog")},
        "survival": {**inputs, "time": 365 * np.exp(X[:, 0]), "event": (ROW % 5 > 0) * 1},
        "labels": {"id": ROW, "label": ROW % 2},
        "movies": {"movieId": [0, 1], "genres": ["Drama|War", "Comedy"]},
        "ratings": {"userId": ROW // 20, "movieId": HIGH * 1, "rating": 2 + 2 * HIGH + ROW % 2, "timestamp": ROW},
        "pairs": {"sentence1": "a good film", "sentence2": texts, "label": HIGH},
    }
    for name, columns in tables.items():
        pandas.DataFrame(columns).to_csv(f"{name}.csv", index=False)
    Path("lines").mkdir()
    for word in ("good", "bad"):
        Path(f"lines/{word}.txt").write_text("\n\n".join(text for text in texts if word in text))
    Path("photos").mkdir()
    for at in range(100):
        Image.new("RGB", (16, 16), (200 * (at % 2), at, 90)).save(f"photos/{('blue', 'red')[at % 2]}_{at}.jpg")
        (folder := Path("sounds", ("tone", "buzz")[at % 2])).mkdir(parents=True, exist_ok=True)
        wave = np.sin(np.arange(12_000 + 100 * at) * (0.1 + at / 1000))
        wavfile.write(folder / f"{at}.wav", 16_000, (9000 * (np.sign(wave) if at % 2 else wave)).astype(np.int16))


def run(program: str) -> dict[str, Any]:
    exec(program, names := {})
    return names


def test_every_section_is_run() -> None:
    assert {*CODE} == {*FORMS, "Arrays", "A Hugging Face dataset", OWN_CODE}


@pytest.mark.full
def test_arrays_train() -> None:
    assert run(*CODE["Arrays"])["run"].report().final.accuracy > 0.8


@pytest.mark.parametrize("section", FORMS)
def test_a_recipe_gives_examples_of_the_right_form(section: str) -> None:
    assert FORMS[section] in run(*CODE[section])["data"].summary.form


@pytest.mark.full
@pytest.mark.parametrize("section", FORMS)
def test_the_result_of_a_recipe_trains(section: str) -> None:
    data = run(*CODE[section])["data"]
    report = fedbus.simulate(data=data, model=data.suggest_model(), rounds=20, workers=1).report()
    assert report.final.loss < 0.7 * report.base.loss


def test_datasets_of_hugging_face_are_prepared(tmp_path: Path) -> None:
    # pyarrow changes how pandas stores texts, so other tests must not see it. dill needs this name of the folder.
    packages = ["datasets==5.2.0", "dill==0.4.1", "multiprocess==0.70.19", "pyarrow==27.0.0"]
    install_from_pypi(sys.executable, "--no-deps", "--target", "site-packages", *packages)
    variables = os.environ | {"HF_HOME": str(tmp_path / "cache"), "HF_HUB_OFFLINE": "1", "USE_TORCH": "0"}
    variables["PYTHONPATH"] = os.pathsep.join([str(ROOT), "site-packages"])
    subprocess.run([sys.executable, "-c", CODE["A Hugging Face dataset"][0] + HUGGING_FACE], check=True, env=variables)


TASKS = {
    "segmentation": (X.reshape(-1, 1, 2, 3), X.reshape(-1, 1, 2, 3) > 0),
    "several labels": (X, X[:, :3] > 0),
    "survival": (X, np.c_[np.exp(X[:, 0]), ROW % 5 > 0]),
    "ratings": (np.c_[ROW % 7, 50 + ROW % 11], 1 + ROW % 11 / 3),
}


@pytest.mark.parametrize("task", TASKS)
@pytest.mark.usefixtures("programs_with_torch")
@pytest.mark.full
def test_own_code_learns(task: str) -> None:
    study, _, rehearsal = CODE[OWN_CODE]
    for network, loss in re.findall(rf"\| {task} \|.*\| `(.*)` \| `(.*)` \|", PAGE):
        study += f"def network(): return {network}\ndef loss(out, y): return {loss}\n"
    Path("segment.py").write_text(study)
    x, y = TASKS[task]
    for at, site in enumerate(("lyon", "oslo")):
        np.savez(site, x=x[at::2], y=y[at::2])
    first, *_, last = run(rehearsal)["run"].table("rounds")["loss"].dropna()
    assert last < first
