"""``make scenario`` checks its variables and announces its needs before it installs anything."""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest

from fedbus.bus.schemas.values import MAX_CLASS_NAME
from tests.commands.conftest import ROOT
from tests.commands.test_main_job import BELIEVED, KNOWN, write_classifier, write_photos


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


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        (b"", "two or more names"),
        (b"leek,onion\n", "one on each line"),
        (b"leek\r\nonion\r\nLeek", "Leek twice"),
        (b"leek\ronion", "add PHOTOS="),
        (b'["leek", "onion"]', "add PHOTOS="),
        (b"name,description\nleek,long\nonion,round\n,\n,\n", "add PHOTOS="),
        ("leek\nonion".encode("utf-16"), "add PHOTOS="),
    ],
)
def test_a_file_of_classes_is_checked_before_the_setup(tmp_path: Path, content: bytes, reason: str) -> None:
    (tmp_path / "classes").write_bytes(content)
    code, said = make_scenario("CLASSES=~/classes", HOME=str(tmp_path))
    assert code != 0
    assert reason in said.splitlines()[0]


@pytest.mark.parametrize(
    ("words", "reason"),
    [
        (["CLASSES=missing.txt"], "nor a file"),
        (["CLASSES=leek, "], "two or more names"),
        (["CLASSES=leek,onion, LEEK"], "LEEK twice"),
        (["CLASSES=leek,bell", "pepper"], "Put quotes"),
        ([f"CLASSES=leek,{'ü' * MAX_CLASS_NAME}"], "add PHOTOS="),
        ([f"CLASSES=leek,{'ü' * MAX_CLASS_NAME}x"], "more than"),
    ],
)
def test_a_list_of_classes_is_checked_before_the_setup(words: list[str], reason: str) -> None:
    code, said = make_scenario(*words)
    assert code != 0
    assert reason in said.splitlines()[0]


@pytest.mark.full
def test_classes_reach_the_demo_as_typed_and_choose_siglip(tmp_path: Path) -> None:
    write_photos(tmp_path / "photos")
    classes = '-leek,Anna\'s "$5" `pie` #1,$(x) *'
    variables = [f"PHOTOS={tmp_path}/photos", f"CLASSES={classes}", "ARGS=--clients native:1 --no-such-option"]
    code, said = make_scenario(*variables, XDG_CACHE_HOME=str(tmp_path / "cache"))
    assert code != 0, "the unknown option stops the demo before any download"
    assert "SigLIP 2 (1.5 GB)" in said
    assert shlex.join(["--classes", classes, "--clients"]) in said
    assert "ViT-base" not in said
    assert "--model" not in said


@pytest.mark.parametrize(
    ("variables", "target"),
    [
        (["CLASSES=leek,onion"], "setup"),
        (["ARGS=--classes leek,onion", "LABELLER=openai"], "setup"),
        (["CLASSES=leek,onion", "ARGS=--model facebook/dinov2-small"], "setup-export"),
        (["CLASSES=leek,onion", "LABELLER=model:microsoft/resnet-50"], "setup-export"),
        ([], "setup-export"),
    ],
)
def test_torch_is_installed_only_for_other_models_than_siglip(
    tmp_path: Path, variables: list[str], target: str
) -> None:
    write_photos(tmp_path / "photos")
    make = tmp_path / "make"
    make.write_text('#!/bin/sh\necho "makes $2."\nexit 1\n')
    make.chmod(0o755)
    _, said = make_scenario(f"PHOTOS={tmp_path}/photos", f"MAKE={make}", *variables, OPENAI_API_KEY="any")
    assert f"makes {target}." in said
    assert ("PyTorch" in said) == (target == "setup-export")


@pytest.mark.skipif(not shutil.which("apt-get"), reason="the example photos need apt-get")
def test_the_example_announces_its_own_teacher() -> None:
    _, said = make_scenario("MAKE=false")
    assert "ViT-base (350 MB), SigLIP 2 (1.5 GB), pictures from Debian" in said
    assert "ConvNeXt" not in said


@pytest.mark.parametrize(("target", "has_tools"), [("setup-export", False), ("setup-dev", True)])
def test_each_setup_installs_torch_once_and_only_one_has_test_tools(target: str, has_tools: bool) -> None:
    planned = subprocess.check_output(["make", "--dry-run", "--always-make", target], cwd=ROOT, text=True)
    (extras,) = re.findall(r"packages\.sh (\w[\w ]*)$", planned, re.MULTILINE)
    assert "export" in extras.split()
    assert (extras != "export") == has_tools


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
    assert said.index("downloads") < said.index("disk:") < said.index("time:") < said.index("fedbus demo --model")
    report = json.loads((out / "report.json").read_text())
    assert (report["users"], report["images_per_user"], report["held_out_images"]) == (3, 8, 6)
    assert list(report["agreement"]["groups"]) == ["own", "held_out"]
    assert list((out / "report-photos").glob("*.jpg"))
