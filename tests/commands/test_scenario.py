"""``make scenario`` checks its variables and announces its needs before it installs anything."""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path

import pytest

from benchmarks.scenario.run import own_photos
from tests.commands.conftest import ROOT
from tests.commands.test_main_job import BELIEVED, KNOWN, write_classifier, write_photos, write_things


def make_scenario(*variables: str, **environment: str) -> tuple[int, str]:
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("OPENAI_", "MAKE", "ARGS"))}
    # Other tests use the environment and the page, so nothing may be installed or built.
    command = ["make", "scenario", "MAKE=true", *variables]
    done = subprocess.run(command, cwd=ROOT, env=kept | environment, capture_output=True, text=True, check=False)
    return done.returncode, done.stdout + done.stderr


@pytest.mark.parametrize(
    "variable",
    [
        "USERS=ten",
        "USERS=0",
        "USERS=1001",
        "LABELLER=gpt",
        "PHOTOS=no such; folder",
        "PHOTOS=$HOME's \"$(x `y` #",
        "PHOTOS=bus",
        "LABELLER=model:./$none",
        "ARGS=--out Anna's",
    ],
)
def test_a_wrong_variable_is_refused_at_once(variable: str) -> None:
    code, said = make_scenario(variable)
    assert code != 0
    assert said.startswith(f"{variable} is n")


def test_few_users_get_the_same_few_of_many_photos(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    photos = tmp_path / "photos"
    photos.mkdir()
    with pytest.raises(SystemExit, match="has 0 photos"):
        own_photos(photos, 1)
    for name in ("summer", "winter", ".thumbnails"):
        write_photos(photos / name)
    links, users = own_photos(photos, 1)
    assert own_photos(photos, 1) == (links, users)
    assert len({link.resolve() for link in links.iterdir()}) == 25
    assert own_photos(photos, 100)[1] == 2


def test_it_says_why_there_are_fewer_users(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    write_photos(photos := tmp_path / "photos")
    names = {path.name for path in photos.iterdir()}
    (photos / "notes.jpg").write_text("no photo")
    links, users = own_photos(photos, 5, len(names) // 2)
    assert (users, {link.name for link in links.iterdir()}) == (2, names)
    said = capsys.readouterr().out
    assert "the run has only 2 users" in said
    assert f"skipped '{photos}/notes.jpg'" in said


@pytest.mark.parametrize("key", ["", "two words", "line\n"])
def test_a_missing_or_broken_key_is_named_before_the_setup(key: str) -> None:
    code, said = make_scenario("LABELLER=openai", OPENAI_API_KEY=key)
    assert code != 0
    assert "OPENAI_API_KEY" in said.splitlines()[0]


@pytest.mark.parametrize("name", ["USER", "photos", "LABELER"])
def test_a_misspelt_variable_is_refused_at_once(name: str) -> None:
    code, said = make_scenario(f"{name}=10")
    assert code != 0
    assert said.startswith(f"{name} is not a variable")


def test_photos_keep_their_parts_and_things(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    write_things(tmp_path / "photos")
    links, users = own_photos(tmp_path / "photos", 100)
    assert users == 1
    assert [len(list(links.glob(f"{part}/*/*"))) for part in ("train", "test")] == [20, 5]
    for link in links.glob("*/*/*"):
        assert link.resolve() == tmp_path / "photos" / link.relative_to(links)


@pytest.mark.large
@pytest.mark.timeout(360)
@pytest.mark.usefixtures("programs_with_torch")
def test_it_runs_the_demo_on_a_folder_of_photos(tmp_path: Path) -> None:
    photos = tmp_path / 'Anna\'s "$5" photos'
    out = tmp_path / "Anna's $out"
    write_photos(photos)
    write_classifier(tmp_path / "vit", BELIEVED)
    write_classifier(tmp_path / "teacher", KNOWN)
    code, said = make_scenario(
        f"PHOTOS={photos}",
        f"LABELLER=model:{tmp_path}/teacher",
        f'ARGS=--model {tmp_path}/vit --clients native:1 --rounds 2 --examples 8 --no-photos --out "{out}"',
        XDG_CACHE_HOME=str(tmp_path / "cache"),
    )
    assert code == 0, said
    assert said.index("downloads") < said.index("disk:") < said.index("time on") < said.index("fedbus demo --model")
    report = json.loads((out / "report.json").read_text())
    assert (report["users"], report["images_per_user"], report["held_out_images"]) == (3, 8, 6)
    assert list(report["agreement"]["groups"]) == ["own", "held_out"]
    assert 'type="application/fedbus-photos">' not in (out / "report.html").read_text()
