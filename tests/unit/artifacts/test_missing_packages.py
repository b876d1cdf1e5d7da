"""A package that does not load is reported with the true cause, and with advice that keeps the installed torch."""

from __future__ import annotations

from pathlib import Path

import pytest

from fedbus.artifacts import missing_packages
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.missing_packages import missing_package_error, timm_advice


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
