from __future__ import annotations

import gzip
import tomllib
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from experiments import half_contrast
from experiments.scattering import features, scatter
from experiments.synthetic import generate
from experiments.unseen import UNSEEN
from fedbus.data.dataset import load_dataset
from fedbus.data.fashion_mnist import HELD_OUT, USERS
from fedbus.data.partition import partition
from fedbus.experiments.sweeps.sweep_file import sweep_of

FOLDER = Path(__file__).parents[3] / "experiments"
TABLES = {path.stem: path for path in FOLDER.glob("*.toml")}


def without_sources(table: str) -> dict[str, Any]:
    """Return a sweep file that uses the bundled data and model, because its own ones are not prepared."""
    content = tomllib.loads(TABLES[table].read_text())
    choices = [choice for named in content.get("grid", {}).values() for choice in named if isinstance(choice, dict)]
    for choice in choices:
        if "held_out" in choice.get("sources", {}):
            choice["sources"]["held_out"] = str(USERS)
    return {**content, "sources": {"partition": content.get("sources", {}).get("partition", "iid")}}


@pytest.mark.parametrize(
    ("table", "runs", "short"),
    [
        ("fedprox", 30, 9),
        ("niid-bench", 48, 16),
        ("privacy", 16, 24),
        ("robust", 30, 30),
        ("scatternet", 1, 1),
        ("strategies", 56, 28),
    ],
)
def test_every_table_has_valid_settings(table: str, runs: int, short: int) -> None:
    content = without_sources(table)
    planned = sweep_of(content, FOLDER).runs
    assert len({run.digest for run in planned}) == len(planned) == runs
    assert len(sweep_of(content, FOLDER, short=True).runs) == short
    sample = load_dataset(USERS, verify=False)
    for scheme in {run.sources.partition for run in planned} - {"by-user"}:
        assert len(partition(sample, 10, 200, scheme, seed=0)) == 10


def test_all_tables_are_tested_and_documented() -> None:
    assert set(TABLES) == {"fedprox", "niid-bench", "privacy", "robust", "scatternet", "strategies"}
    page = (FOLDER / "README.md").read_text()
    assert all(f"make table NAME={table}" in page for table in TABLES)


def test_half_contrast_is_what_an_unscaled_evaluation_sees(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    pixels = np.arange(256, dtype=np.uint8)
    (tmp_path / half_contrast.IMAGES).write_bytes(gzip.compress(bytes(half_contrast.HEADER) + pixels.tobytes()))
    (tmp_path / half_contrast.LABELS).write_bytes(b"labels")
    monkeypatch.setattr("sys.argv", ["", str(tmp_path), str(tmp_path / "new")])
    half_contrast.main()
    content = gzip.decompress((tmp_path / "new" / half_contrast.IMAGES).read_bytes())
    written = np.frombuffer(content, np.uint8, offset=half_contrast.HEADER)
    assert (written / 127.5 - 1) == pytest.approx(pixels / 255, abs=0.004)
    assert (tmp_path / "new" / half_contrast.LABELS).read_bytes() == b"labels"


def test_synthetic_data_follow_their_definition() -> None:
    train, test = generate()
    devices, counts = np.unique(train["device"], return_counts=True)
    assert (len(devices), counts.min() >= 45) == (30, True)
    assert counts.max() > 10 * np.median(counts)
    assert len(test["y"]) == pytest.approx(len(train["y"]) / 9, rel=0.02)
    largest = train["x"][train["device"] == devices[counts.argmax()]]
    expected = np.arange(1, 61) ** -1.2
    assert largest.var(axis=0) == pytest.approx(expected, rel=0.2)
    assert all(np.array_equal(column, generate()[0][name]) for name, column in train.items())


def test_unseen_images_are_the_sample_and_the_test_images_that_are_not_held_out() -> None:
    unseen = {f"{split}-{index:05d}" for split, indices in UNSEEN.items() for index in indices}
    users, held_out = (
        {entry.id for entry in load_dataset(each, verify=False).manifest.entries} for each in (USERS, HELD_OUT)
    )
    assert unseen == users | {f"test-{index:05d}" for index in range(10_000)} - held_out


def test_scattering_keeps_brightness_and_finds_the_direction_of_stripes() -> None:
    images = np.full((3, 28, 28, 1), 255, np.uint8)
    images[1, ::3] = images[2, :, ::3] = 0
    flat, rows, columns = scatter(images).mean((2, 3)).numpy()
    assert flat == pytest.approx([1] + [0] * 80, abs=1e-5)
    assert (rows[1:9].argmax(), columns[1:9].argmax()) == (3, 7)


def test_features_of_an_image_do_not_depend_on_other_images() -> None:
    images = load_dataset(USERS, verify=False).examples[:3]
    assert features(images)[:1] == pytest.approx(features(images[:1]), abs=1e-4)
