"""The main job moves forward: no step repeats a check of an earlier one, and none needs the command line."""

from __future__ import annotations

import cProfile
import subprocess
import sys
from pathlib import Path

import pytest

from fedbus.agents.labeller.providers import check_provider
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.artifacts.manifest import load_manifest
from fedbus.bus.errors import FedbusError
from fedbus.cli.demo.demo import DemoInTerminal
from fedbus.demo.job import prepare, read_request
from fedbus.demo.preparation import DemoOptions
from fedbus.preparing.checks.run_data import read_run_data
from fedbus.preparing.own_classes import own_classes, with_teacher_and_student
from fedbus.preparing.server_request import check_sources
from fedbus.requests.request import RunRequest
from fedbus.system.client_mix import ClientMix
from tests.unit.data.pictures import picture, save


def test_reading_and_preparing_make_each_check_once(tmp_path: Path) -> None:
    classes = load_manifest(DEFAULT_ARTIFACTS, verify=False).model.classes
    for number in range(100):
        save(picture(number, (28, 28)).convert("L"), tmp_path / "photos" / classes[number % 10] / f"{number}.png")
    request = RunRequest.from_settings({"sources": {"data": tmp_path / "photos"}})
    options, listener = DemoOptions(ClientMix(native=1), out=tmp_path / "out"), DemoInTerminal()
    with cProfile.Profile() as profile, prepare(read_request(request, options, listener), listener):
        pass
    calls = {entry.code: entry.callcount for entry in profile.getstats()}
    checks = (with_teacher_and_student, check_sources, own_classes, check_provider, read_run_data)
    assert [calls[check.__code__] for check in checks] == [1] * len(checks)


@pytest.mark.parametrize(
    ("sources", "problem"),
    [({"data": "missing"}, "missing does not exist"), ({"classes": "a,b"}, "photos"), ({"model": "linear"}, "sites")],
)
def test_the_first_step_refuses_what_the_request_shows(sources: dict[str, str], problem: str, tmp_path: Path) -> None:
    with pytest.raises(FedbusError, match=problem):
        read_request(RunRequest.from_settings({"sources": sources}, tmp_path), DemoOptions(), DemoInTerminal())


def test_the_job_loads_nothing_of_the_command_line() -> None:
    program = "import sys, fedbus.demo.job; assert not {'fedbus.cli', 'typer'} & sys.modules.keys()"
    subprocess.run([sys.executable, "-c", program], check=True)
