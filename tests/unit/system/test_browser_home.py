"""A browser's temporary directory is its profile if the path of its socket is short enough."""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from fedbus.system.chromium import browser_environment

ASK = """
from pathlib import Path
from fedbus.system.chromium import browser_environment
print(browser_environment(Path("/" + 62 * "a")).get("TMPDIR", ""), end="")
"""


def test_the_socket_is_created_in_the_profile_if_the_path_fits() -> None:
    profile = "/" + 61 * "a"
    assert browser_environment(Path(profile))["TMPDIR"] == profile


@pytest.mark.parametrize(("length", "fits"), [(37, True), (38, False)])
def test_a_longer_path_gets_a_folder_that_ends_with_the_process(length: int, fits: bool) -> None:
    with tempfile.TemporaryDirectory(dir="/tmp") as parent:
        folder = Path(f"{parent}/".ljust(length, "t"))
        folder.mkdir()
        environment = os.environ | {"TMPDIR": str(folder)}
        found = subprocess.check_output([sys.executable, "-c", ASK], env=environment, text=True)
        assert found.startswith(f"{folder}/") == fits
        assert list(folder.iterdir()) == []
