"""``import fedbus`` offers the promised names and imports modules only when they are used."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

import fedbus
import fedbus.events
from fedbus.bus.schemas.payload import payloads
from tests.conftest import SMALL_RUN

HEAVY = {"numpy", "nats", "pydantic", "onnx", "onnxruntime", "pandas", "polars", "torch", "uvicorn", "httpx2"}


def imported(code: str) -> set[str]:
    program = f"import sys\n{code}\nprint(*{{name.partition('.')[0] for name in sys.modules}})"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True, timeout=60)
    return set(done.stdout.split())


def test_import_fedbus_imports_no_large_dependency() -> None:
    assert not imported("import fedbus") & HEAVY


def test_loading_a_recording_imports_no_training_or_server_code() -> None:
    found = imported(f"import fedbus; fedbus.load_recording({str(SMALL_RUN)!r}).report()")
    assert "numpy" in found
    assert not found & {"onnxruntime", "pandas", "polars", "torch", "uvicorn"}


def test_all_public_names_exist_and_no_others() -> None:
    assert [name for name in fedbus.__all__ if getattr(fedbus, name, None) is None] == []
    assert dir(fedbus) == sorted(fedbus.__all__)
    with pytest.raises(AttributeError, match="has no attribute 'record'"):
        fedbus.record  # type: ignore[attr-defined] # noqa: B018


def test_fedbus_events_has_every_event_of_a_run() -> None:
    declared = {event.__name__ for event in payloads() if event.__module__.startswith("fedbus.agents.core.")}
    assert set(fedbus.events.__all__) == declared - {"OpenRunsCheckpoint"}


def test_the_pytest_plugin_imports_nothing_until_a_fixture_is_used(tmp_path: Path) -> None:
    (tmp_path / "test_other.py").write_text(
        "import sys\n\ndef test_other():\n"
        f"    assert 'fedbus.pytest_plugin' in sys.modules\n    assert not {HEAVY!r} & set(sys.modules)\n"
    )
    words = (sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", "test_other.py")
    done = subprocess.run(words, cwd=tmp_path, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, done.stdout


@pytest.mark.parametrize("package", ["agents", "bus"])
def test_the_root_of_a_checkout_offers_no_second_copy_of_a_package(package: str) -> None:
    words = (sys.executable, "-c", f"import {package}")
    done = subprocess.run(words, cwd=Path(__file__).parents[3], capture_output=True, text=True, timeout=60, check=False)
    assert done.stderr.endswith(f"{package} is a part of fedbus: import fedbus.{package}\n")
