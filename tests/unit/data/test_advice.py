"""Readers name what they cannot read, and their advice works as printed."""

from __future__ import annotations

import pickle
import shlex
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import joblib
import numpy as np
import pandas
import pytest
from scipy.io import wavfile
from scipy.sparse import csr_array

import fedbus
from fedbus.data.formats.child_process import one_child
from fedbus.data.wording import OTHER_DATA
from tests.unit.data.pictures import picture, save

X, Y = np.random.default_rng(0).normal(size=(10, 4)), np.arange(10) % 2
FRAME = pandas.DataFrame(X, columns=[*"abcd"])


@pytest.fixture(autouse=True)
def _in_own_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.chdir(tmp_path)
    with one_child():
        yield


def new(name: str) -> Path:
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    return Path(name)


def hint(source: Any, problem: str, **options: Any) -> str:
    with pytest.raises(fedbus.FedbusError, match=problem) as caught:
        fedbus.prepare(source, **options)
    assert OTHER_DATA in caught.value.hint
    return caught.value.hint


def converted(source: str) -> Any:
    """Run the printed conversion, and return the summary of what it says to prepare."""
    words, _, command = hint(source, "can run any code").partition("python -c ")
    exec(*shlex.split(command), {})
    return fedbus.prepare(words.partition("write ")[2].partition(" with this")[0]).summary


def test_one_command_converts_all_files_of_pfllib() -> None:
    new("it's/config.json").write_text('{"num_clients": 3}')
    for user in range(3):
        for part, rows in (("train", 10), ("test", 4)):
            np.savez(new(f"it's/{part}/{user}.npz"), data={"x": X[:rows].reshape(-1, 1, 2, 2), "y": Y[:rows]})
    for source, counts in {"it's": (30, 12), "it's/train": (24, 6), "it's/train/0.npz": (8, 2)}.items():
        summary = converted(source)
        assert (summary.examples, summary.held_out) == counts


def test_conversions_keep_all_rows_and_columns() -> None:
    np.save(new("pair/x.npy"), X.astype(object))
    np.save("pair/y.npy", np.array(["a", "b"], object)[Y])
    np.save("dict.npy", {"x": X, "y": Y})
    np.savez("parts.npz", train={"x": X[:8], "y": Y[:8]}, test={"x": X[8:], "y": Y[8:]})
    joblib.dump(FRAME.assign(label=Y), "frame.joblib")
    joblib.dump((FRAME, pandas.Series(Y)), "frames.joblib")
    Path("sparse.pkl").write_bytes(pickle.dumps((csr_array(X), Y)))
    for user in range(2):
        FRAME.assign(label=Y)[5 * user : 5 * user + 5].to_pickle(new(f"clinics/{user}.pkl"))
    for source in [*map(str, Path().iterdir()), "pair/x.npy"]:
        summary = converted(source)
        assert (summary.examples, summary.held_out, summary.form) == (8, 2, "vectors of 4 values"), source


def test_a_pickle_of_several_frames_is_passed_as_it_is() -> None:
    rows = FRAME.assign(label=Y)
    for content in ({"train": rows[:8], "test": rows[8:]}, (FRAME, pandas.Series(Y))):
        pandas.to_pickle(content, "frames.pkl")
        assert "or if it is a single data frame" in hint("frames.pkl", "can run any code")
        assert fedbus.prepare(pandas.read_pickle("frames.pkl")).summary.examples == 8


def test_sound_is_named() -> None:
    for at in range(12):
        wavfile.write(new(f"sounds/{at % 2}/{at}.WAV"), 8000, np.arange(800, dtype=np.int16))
    for source in ("sounds", "sounds/0/0.WAV", shutil.make_archive("sounds", "zip", "sounds")):
        assert "spectrograms" in hint(source, "has sound")
    save(picture(0), Path("sounds/logo.png"))
    hint("sounds", "has sound", label="word")
    for at in range(12):
        save(picture(at), Path(f"sounds/{at % 2}/{at}.png"))
    assert len(fedbus.prepare("sounds").summary.classes) == 2


def test_unknown_formats_lead_to_the_manual() -> None:
    for at in range(4):
        new(f"scans/{at % 2}/{at}.dcm").write_bytes(bytes(128) + b"DICM")
    hint("scans", "readable image")
    hint("scans/0/0.dcm", "unsupported format")


def test_the_command_for_a_table_of_images_makes_one_class_of_its_columns() -> None:
    classes = pandas.get_dummies(["MEL", "NV", "BCC"] * 10, dtype=float)
    classes.assign(image=[f"{at}.png" for at in range(30)]).to_csv(new("skin/truth.csv"), index=False)
    for at in range(30):
        save(picture(at), Path(f"skin/{at}.png"))
    (note,) = (note for note in fedbus.prepare("skin").summary.notes if "fedbus data prepare" in note)
    table, *_, label = shlex.split(note.partition("fedbus data prepare")[2])
    assert {found.name for found in fedbus.prepare(table, label=label).summary.classes} == {*classes}


def test_the_options_in_advice_on_arrays_work() -> None:
    pixels = np.random.default_rng(0).integers(0, 256, (10, 8, 8), dtype=np.uint8)
    np.savez("a.npz", x=pixels, y=Y, **{"fine labels": np.arange(10) % 3})
    (note,) = (note for note in fedbus.prepare("a.npz").summary.notes if "further labels" in note)
    (label,) = shlex.split(note.partition("--label")[2])
    assert len(fedbus.prepare("a.npz", label=label).summary.classes) == 3
    np.savez("b.npz", x=X, y=Y, unused=np.ones((99, 4)))
    with pytest.raises(fedbus.FedbusError) as caught:
        fedbus.prepare("b.npz")
    assert fedbus.prepare("b.npz", without=caught.value.hint.partition("--without ")[2]).summary.examples == 8


def test_sound_and_masks_in_tables_are_named() -> None:
    clips = pandas.DataFrame({"file": [f"{at}.wav" for at in range(10)], "fold": np.arange(10) % 3, "label": Y})
    assert "--without file " in hint(clips, "the column file .* has sound")
    assert fedbus.prepare(clips, without="file").summary.examples == 8
    assert "has sound" in str(fedbus.prepare(clips.assign(pitch=X[:, 0])))
    hint({"audio": [{"bytes": b"RIFF....WAVE", "path": None}] * 10, "label": Y}, "has sound")
    photos = [*map(picture, range(10))]
    assert "no segmentation" in str(fedbus.prepare({"image": photos, "annotation": photos}))


def test_no_command_names_the_deleted_files_of_an_archive() -> None:
    np.savez(new("users/0.npz"), data={"x": X, "y": Y})
    assert ", unpack the archive" in hint(shutil.make_archive("users", "zip", "users"), "can run any code")


@pytest.mark.parametrize("names", [("KDDTrain+", "KDDTest+"), ("datatraining", "datatest"), ("traindata", "testdata")])
def test_parts_with_joined_names_and_row_numbers_of_r(names: tuple[str, str]) -> None:
    for name, rows in zip(names, (range(1, 41), range(140, 155)), strict=True):
        new(f"set/{name}.csv").write_text("a,label\n" + "".join(f'"{at}",{at % 7}.5,{at % 2}\n' for at in rows))
    summary = fedbus.prepare("set").summary
    assert (summary.examples, summary.held_out) == (40, 15)


@pytest.mark.parametrize(
    ("wrong", "advice"), [({"label": "5"}, "--label 'column 5'"), ({"latest": "rows"}, "--latest row")]
)
def test_a_near_miss_of_a_column_is_corrected(wrong: dict[str, str], advice: str) -> None:
    FRAME.assign(label=Y).to_csv("t.csv", header=False, index=False)
    with pytest.raises(fedbus.FedbusError) as caught:
        fedbus.prepare("t.csv", **{"label": "column 5", **wrong})
    assert advice in caught.value.hint
