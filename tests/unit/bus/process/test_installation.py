"""The command that installs an optional package suits the way in which fedbus was installed."""

from __future__ import annotations

import json
import shlex
import sys
from importlib.metadata import Distribution, PackageNotFoundError
from pathlib import Path

import pytest

from fedbus.bus.process import installation
from fedbus.bus.process.installation import install_command

METADATA = """Metadata-Version: 2.4
Name: fedbus
Version: 0.2
Requires-Dist: numpy==2.4.6
Requires-Dist: peft==0.21.2; extra == "export"
Requires-Dist: torch==2.13.0; extra == 'export'
Requires-Dist: wandb==0.30.0; extra == "wandb"
"""
EXPORT = ["peft==0.21.2", "torch==2.13.0"]
ORIGINS = {
    "index": None,
    "wheel": {"url": "file:///tmp/fedbus-0.2-py3-none-any.whl", "archive_info": {}},
    "git": {"url": "https://git.example/fedbus", "vcs_info": {"vcs": "git", "commit_id": "1"}},
    "folder": {"url": "file:///tmp/fedbus", "dir_info": {}},
    # Installing the checkout again would put onnxruntime over the training build of `make`.
    "editable": {"url": "file:///tmp/fedbus", "dir_info": {"editable": True}},
}


@pytest.fixture(autouse=True)
def environment(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return an empty environment named ``fedbus``."""
    (tmp_path / "fedbus").mkdir()
    monkeypatch.setattr(sys, "prefix", str(tmp_path / "fedbus"))
    return tmp_path / "fedbus"


def install(folder: Path, monkeypatch: pytest.MonkeyPatch, origin: dict[str, object] | None = None) -> None:
    """Pretend that fedbus has the metadata above, and was installed from ``origin`` (PEP 610)."""
    info = folder / "fedbus-0.2.dist-info"
    info.mkdir()
    (info / "METADATA").write_text(METADATA)
    if origin is not None:
        (info / "direct_url.json").write_text(json.dumps(origin))
    monkeypatch.setattr(installation, "distribution", lambda _: Distribution.at(info))


@pytest.mark.parametrize("origin", ORIGINS)
def test_an_installed_package_gets_the_requirements_of_the_extra(
    origin: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    install(tmp_path, monkeypatch, ORIGINS[origin])
    assert shlex.split(install_command("fedbus[export]")) == [sys.executable, "-m", "pip", "install", *EXPORT]


def test_pipx_injects_the_requirements_into_its_environment(
    environment: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    install(tmp_path, monkeypatch, ORIGINS["wheel"])
    (environment / "pipx_metadata.json").touch()
    assert install_command("fedbus[export]") == "pipx inject fedbus peft==0.21.2 torch==2.13.0"
    assert install_command("pandas") == "pipx inject fedbus pandas"


def test_uv_installs_into_an_environment_without_pip(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    install(tmp_path, monkeypatch, ORIGINS["wheel"])
    monkeypatch.setattr(installation.PathFinder, "find_spec", lambda _: None)
    command = ["uv", "pip", "install", "--python", sys.executable, *EXPORT]
    assert shlex.split(install_command("fedbus[export]")) == command


def test_sources_that_were_never_installed_have_make(monkeypatch: pytest.MonkeyPatch) -> None:
    def missing(name: str) -> Distribution:
        raise PackageNotFoundError(name)

    monkeypatch.setattr(installation, "distribution", missing)
    assert install_command("fedbus[export]") == "make setup-dev"
