"""Check that ``fedbus.settings`` has the keys that the functions accept."""

from __future__ import annotations

import inspect
import subprocess
import sys
from pathlib import Path

import fedbus
from fedbus.experiments.sweeps.sweep_file import SWEEP_KEYS
from fedbus.settings import CompareSettings, SweepSettings

ROOT = Path(__file__).parents[3]


def test_the_types_are_up_to_date() -> None:
    command = [sys.executable, ROOT / "generators" / "write_setting_types.py", "--check"]
    checked = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert checked.returncode == 0, checked.stderr


def test_each_key_of_a_sweep_file_is_a_typed_argument() -> None:
    without_parameter = set(SWEEP_KEYS) - inspect.signature(fedbus.sweep).parameters.keys()
    assert SweepSettings.__optional_keys__ - CompareSettings.__optional_keys__ == without_parameter
