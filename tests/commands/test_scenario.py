"""``make scenario`` passes its variables on as they were typed, and refuses wrong ones before the large installs."""

from __future__ import annotations

import json
import os
import re
import subprocess
from pathlib import Path

import pytest

from tests.commands.conftest import ROOT
from tests.commands.test_main_job import BELIEVED, KNOWN, write_classifier, write_photos


def make_scenario(*variables: str, **environment: str) -> tuple[int, str]:
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("OPENAI_", "MAKE", "ARGS"))}
    # Other tests use the environment and the page, so nothing may be installed or built.
    command = ["make", "scenario", "MAKE=true", *variables]
    done = subprocess.run(command, cwd=ROOT, env=kept | environment, capture_output=True, text=True, check=False)
    return done.returncode, done.stdout + done.stderr


def test_a_wrong_value_is_quoted_as_typed_and_only_the_light_part_is_installed(tmp_path: Path) -> None:
    make = tmp_path / "make"
    make.write_text('#!/bin/sh\necho "makes $2"\n')
    make.chmod(0o755)
    variable = "PHOTOS=$HOME's \"$(x `y` # Zoë; 🐈"
    code, said = make_scenario(variable, f"MAKE={make}")
    assert code != 0
    assert f"{variable} is not a folder" in said
    assert re.findall("makes (.*)", said) == [".venv/installed"]


def test_a_value_with_a_space_needs_quotes() -> None:
    code, said = make_scenario("CLASSES=leek,bell", "pepper")
    assert code != 0
    assert said.startswith("pepper is not a target of make. Put quotes")


@pytest.mark.parametrize(("target", "has_tools"), [("setup-export", False), ("setup-dev", True)])
def test_each_setup_installs_torch_once_and_only_one_has_test_tools(target: str, has_tools: bool) -> None:
    planned = subprocess.check_output(["make", "--dry-run", "--always-make", target], cwd=ROOT, text=True)
    (extras,) = re.findall(r"packages\.sh (\w[\w ]*)$", planned, re.MULTILINE)
    assert "export" in extras.split()
    assert (extras != "export") == has_tools


@pytest.mark.parametrize("name", ["USER", "photos", "LABELER"])
def test_a_misspelt_variable_is_refused_at_once(name: str) -> None:
    code, said = make_scenario(f"{name}=10")
    assert code != 0
    assert said.startswith(f"{name} is not a variable")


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
        f'ARGS=--model {tmp_path}/vit --clients native:1 --rounds 2 --examples 8 --out "{out}"',
        XDG_CACHE_HOME=str(tmp_path / "cache"),
    )
    assert code == 0, said
    assert said.index("downloads") < said.index("disk:") < said.index("time:") < said.index("fedbus demo --")
    report = json.loads((out / "report.json").read_text())
    assert (report["users"], report["images_per_user"], report["held_out_images"]) == (3, 8, 6)
    assert list(report["agreement"]["groups"]) == ["own", "held_out"]
    assert list((out / "report-photos").glob("*.jpg"))
