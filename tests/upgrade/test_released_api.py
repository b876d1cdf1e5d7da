"""Each name and each call of a released commit's public Python API still works."""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.conftest import BuiltOnce
from tests.upgrade import public_api
from tests.upgrade.public_api import api_faults, call_of
from tests.upgrade.releases import COMMITS, RUN_S, released

pytestmark = pytest.mark.upgrade
WITH_PUBLIC_API = COMMITS[1:]
"""The first release had no package ``fedbus``."""
RENAMED = {"fedbus.Fedbus has not page as its argument 3"}
"""Findings that break no call: the parameter has kept its position and meaning, and its old name is still a keyword."""
REMOVED = re.compile(r"[ .](gaps|distinct)\b")
"""Finds the options that a default has replaced. The changelog has their upgrade steps."""


@pytest.mark.parametrize("commit", WITH_PUBLIC_API)
@pytest.mark.in_ci("b24d00ce7")
def test_each_call_of_a_released_api_still_binds(commit: str, built_once: BuiltOnce, tmp_path: Path) -> None:
    version = released(commit, built_once)
    # With -P, the modules beside the program hide none of the release.
    command = [str(version.python), "-P", public_api.__file__]
    variables = os.environ | version.environment
    done = subprocess.run(command, env=variables, cwd=tmp_path, capture_output=True, text=True, timeout=RUN_S)
    assert done.returncode == 0, done.stderr
    before = public_api.parsed(done.stdout)
    today = public_api.public_api()

    assert "fedbus.Run.cancel" in before
    faults = [fault for fault in api_faults(before, today) if fault not in RENAMED]
    assert [fault for fault in faults if not REMOVED.search(fault)] == []


@pytest.mark.parametrize(
    ("today", "faults"),
    [
        (lambda bus, name="", *, go=True: None, []),
        (lambda bus, name="", log=None, *, go=True, wait=False: None, []),
        (lambda bus, name="", go=True: None, []),
        (lambda bus, name, *, go=True: None, ["needs name"]),
        (lambda bus, name="", *, go=True, log: None, ["needs log"]),
        (lambda bus, log=None, name="", *, go=True: None, ["has not name as its argument 2"]),
        (lambda bus, *, name="", go=True: None, ["takes no argument 2"]),
        (lambda bus, name="": None, ["takes no keyword go"]),
        (None, ["cannot be called"]),
    ],
)
def test_the_comparison_finds_what_breaks_a_call(today: Callable[..., None] | None, faults: list[str]) -> None:
    before = {"start": call_of(lambda bus, name="", *, go=True: None)}
    assert list(api_faults(before, {"start": call_of(today)})) == [f"start {fault}" for fault in faults]
    assert list(api_faults(before, {})) == ["start is gone"]
