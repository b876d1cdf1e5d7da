"""A package that does not load is reported with the true cause, and with advice that keeps the installed torch."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest

import fedbus
from fedbus.artifacts import missing_packages
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.manifest import load_manifest
from fedbus.artifacts.missing_packages import HUB_PACKAGES, missing_package_error, timm_advice


def failed_import(folder: Path, package: str, code: str) -> ModuleNotFoundError:
    """Run a package's code, and return its error wrapped as transformers wraps it."""
    try:
        exec(compile(code, folder / package, "exec"), {"__package__": package})
    except Exception as cause:
        error = ModuleNotFoundError("Could not import module 'PreTrainedModel'")
        error.__cause__ = cause
        return error
    raise AssertionError("the code did not fail")


@pytest.mark.parametrize(
    ("package", "code", "message"),
    [
        ("torchvision", "raise RuntimeError('no torchvision::nms')", "torchvision does not load with torch 2."),
        ("peft", "raise RuntimeError('too old')", "does not load: too old"),
        ("peft", "import no_accelerate", "needs the package no_accelerate"),
    ],
)
def test_the_cause_of_a_failed_import_is_named(tmp_path: Path, package: str, code: str, message: str) -> None:
    assert message in missing_package_error(failed_import(tmp_path, package, code)).message


def test_a_torchvision_that_fails_while_a_model_loads_is_named(tmp_path: Path) -> None:
    from fedbus.artifacts.sources.hub import loading

    with pytest.raises(ExportError, match="no torchvision::nms") as caught, loading(str(tmp_path)):
        raise failed_import(tmp_path, "torchvision", "raise RuntimeError('no torchvision::nms')")
    assert "pip uninstall -y torchvision" in caught.value.hint


def test_timm_comes_with_the_torchvision_of_the_installed_torch(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(missing_packages, "version", lambda _: "2.14.1")
    assert timm_advice().endswith("pip install timm torch==2.14.1")
    monkeypatch.setattr(missing_packages, "version", lambda _: "2.13.0+cpu")
    assert "pip install --index-url INDEX torchvision torch==2.13.0+cpu && " in timm_advice()


OWN_MODEL = """
import fedbus, torch

def model():
    layers = torch.nn.Sequential(torch.nn.Linear(8, 8), torch.nn.ReLU(), torch.nn.Linear(8, 2))
    return fedbus.Model(layers, fedbus.Vectors(8), classes=2)
"""
BUILDS = """
import sys
hidden, *builds = sys.argv[1:]
sys.modules.update(dict.fromkeys(hidden.replace("-", "_").split()))
from fedbus import FedbusError
from fedbus.cli.main import app

for options in builds:
    try:
        app(["artifacts", "build", *options.split()], standalone_mode=False)
    except FedbusError as error:
        print("refused:", error.message, error.hint)
"""


def refusals(folder: Path, hidden: tuple[str, ...], *builds: str) -> list[str]:
    """Run builds in one process that cannot import the hidden packages, and return their errors."""
    (folder / "own.py").write_text(OWN_MODEL)
    command = [sys.executable, "-c", BUILDS, " ".join(hidden), *builds]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return [line for line in done.stdout.splitlines() if line.startswith("refused:")]


@pytest.mark.full
def test_only_models_of_the_hub_and_lora_need_its_packages(tmp_path: Path) -> None:
    random = np.random.default_rng(0)
    examples = {"rows": random.normal(size=(60, 4)), "images": random.integers(256, size=(60, 16, 16, 3), dtype="u1")}
    builds = ["--model own.py:model --train full -o own", "--model own.py:model --train lora:2 -o lora"]
    for name, values in examples.items():
        np.savez(tmp_path / f"{name}.npz", x=values, y=np.arange(60) % 2)
        fedbus.prepare(tmp_path / f"{name}.npz", out=tmp_path / f"{name}-data")
        builds.append(f"--data {name}-data/users -o {name}")

    (lora,) = refusals(tmp_path, HUB_PACKAGES, *builds)
    assert "needs the package peft" in lora
    for name in ("own", *examples):
        assert load_manifest(tmp_path / name).model.parameters_total > 0


def test_the_hint_for_torch_names_transformers_only_for_a_model_of_the_hub(tmp_path: Path) -> None:
    builds = [f"--model {model} --train full -o out" for model in ("own.py:model", "owner/name")]
    own, of_hub = refusals(tmp_path, ("torch",), *builds)
    assert "onnxscript" in own
    assert not any(package in own for package in HUB_PACKAGES)
    assert all(package in of_hub for package in HUB_PACKAGES)
