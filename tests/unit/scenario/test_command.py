"""The variables of ``make scenario`` become a command of the demo, whose checks come before the large installs."""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable
from pathlib import Path

import pytest
from PIL import Image

from fedbus.agents.core.schemas.run_config import CONVNEXT, SIGLIP
from fedbus.bus.errors import FedbusError
from fedbus.preparing.models.pretrained import DEFAULT_MODEL
from fedbus.scenario import __main__ as scenario
from fedbus.scenario.needs import Needs
from fedbus.scenario.variables import naming_variables

type Make = Callable[[str], list[str]]


@pytest.fixture
def installed(monkeypatch: pytest.MonkeyPatch) -> list[Needs]:
    needs: list[Needs] = []
    monkeypatch.setattr(Needs, "install", lambda self: needs.append(self))
    return needs


@pytest.fixture
def make(installed: list[Needs], tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Make:
    """A function from make's variables to the demo's command. It has 30 photos in ~/shop, and asks no hub."""
    monkeypatch.chdir(tmp_path)
    for name in ("PHOTOS", "CLASSES", "LABELLER", "USERS", "ARGS", "OPENAI_API_KEY", "OPENAI_BASE_URL"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setattr(scenario, "check_exists", lambda model: None)
    monkeypatch.setattr(scenario, "fetch_once", lambda model, name: None)
    monkeypatch.setattr(scenario, "example_photos", lambda count: Path(f"{count} examples"))
    for folder in ("shop", "empty"):
        Path(folder).mkdir()
    for number in range(30):
        Image.effect_noise((16, 16), 60).save(f"shop/{number}.png")
    Path("twice.txt").write_text("leek\nonion\nLeek")

    def command_of(variables: str) -> list[str]:
        for variable in shlex.split(variables):
            monkeypatch.setenv(*variable.split("=", 1))
        with naming_variables():
            return scenario.prepared_command()

    return command_of


@pytest.mark.parametrize(
    ("variables", "reason"),
    [
        ("USERS=ten", "'USERS'.* integer"),
        ("USERS=0", "'USERS'"),
        ("USERS=1001", "USERS is at most 1,000"),
        ("LABELLER=gpt", "LABELLER is .* not 'gpt'"),
        ("LABELLER=openai", "OPENAI_API_KEY.* LABELLER=model:"),
        ("LABELLER=openai OPENAI_API_KEY='two words'", "OPENAI_API_KEY"),
        ("PHOTOS=twice.txt", "PHOTOS=twice.txt is not a folder"),
        ("PHOTOS=empty", "empty has no photos"),
        ("CLASSES=leek,onion", "add PHOTOS="),
        ("PHOTOS=shop CLASSES=leek,onion,LEEK", "CLASSES takes 2 to .*write CLASSES=robin,wren"),
        ("PHOTOS=shop CLASSES=missing.txt", "CLASSES=missing.txt does not exist"),
        ("PHOTOS=shop CLASSES=~/twice.txt", "(?i)leek"),
        ('ARGS="--out Anna\'s"', "open quote"),
        ("ARGS='--ronds 2'", "--ronds.* in ARGS"),
        ("ARGS='--clients tabs'", "tabs"),
    ],
)
def test_a_wrong_value_is_refused_first(variables: str, reason: str, make: Make, installed: list[Needs]) -> None:
    with pytest.raises(FedbusError) as refusal:
        make(variables)
    assert re.search(reason, refusal.value.with_hint)
    assert not installed


@pytest.mark.parametrize(("variables", "teacher"), [("", SIGLIP), (f"LABELLER=model:{CONVNEXT}", CONVNEXT)])
def test_siglip_labels_the_example_unless_another_teacher_is_named(variables: str, teacher: str, make: Make) -> None:
    _, *words = make(f"USERS=2 {variables}")
    assert dict(zip(words[::2], words[1::2], strict=True)) == {
        "--model": DEFAULT_MODEL,
        "--labeller": f"model:{teacher}",
        "--data": "50 examples",
        "--users": "2",
    }


def test_classes_and_options_reach_the_demo_as_typed(make: Make) -> None:
    classes = '-leek,Anna\'s "$5" `pie` #1,$(x) *,Zoë 🐈'
    command = make(shlex.join(["PHOTOS=~/shop", f"CLASSES={classes}", "ARGS=--out '$a b'"]))
    assert command[:-1] == ["demo", "--classes", classes, "--out", "$a b", "--data"]


@pytest.mark.parametrize(
    ("variables", "downloads"),
    [
        ("PHOTOS=shop CLASSES=leek,onion", "SigLIP 2"),
        ("PHOTOS=shop ARGS='--classes leek,onion' LABELLER=openai OPENAI_API_KEY=any", "SigLIP 2"),
        ("PHOTOS=shop CLASSES=leek,onion ARGS='--model my/student'", "PyTorch, my/student, SigLIP 2"),
        ("PHOTOS=shop CLASSES=leek,onion LABELLER=model:my/teacher", "PyTorch, SigLIP 2, my/teacher"),
        ("PHOTOS=shop", "PyTorch, ViT-base, ConvNeXt-tiny"),
        ("", "PyTorch, ViT-base, SigLIP 2, pictures from Debian"),
    ],
)
def test_it_announces_what_it_installs(
    variables: str, downloads: str, make: Make, installed: list[Needs], capsys: pytest.CaptureFixture[str]
) -> None:
    make(variables)
    assert f"downloads, once: {downloads}\n" in re.sub(r" \(.*?\)", "", capsys.readouterr().out)
    (needs,) = installed
    assert needs.needs_torch == ("PyTorch" in downloads)
    assert needs.photos == (30 if variables else 2_500)
