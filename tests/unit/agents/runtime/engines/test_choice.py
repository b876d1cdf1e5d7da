"""An engine is chosen by name, by the files in the artifacts and by what runs on the machine."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

import pytest

import fedbus.agents.runtime.engines
from fedbus.agents.core.learning.interfaces import Engine
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.agents.runtime.engines import (
    EngineMalformedError,
    EngineUnavailableError,
    EngineUnknownError,
    choose,
    engines,
)
from fedbus.artifacts.manifest import ArtifactManifest, load_manifest
from tests.conftest import needs_ort_training


@dataclass(frozen=True)
class Maker:
    opens: str
    preference: int
    obstacle: str | None = None
    label: str = "a label"

    def rejection_reason(self) -> str | None:
        return self.obstacle

    def open(self, manifest: ArtifactManifest, files: Mapping[str, Path], *, threads: int) -> Engine:
        raise NotImplementedError


FAST, FAST_UNAVAILABLE = Maker("step", 2), Maker("step", 2, "no GPU")
SLOW = Maker("ort-training", 1)


def test_the_preferred_engine_that_the_artifacts_offer_is_chosen() -> None:
    known = {"fast": FAST, "slow": SLOW}
    assert choose(offered=["step", "ort-training"], known=known).name == "fast"
    assert choose(offered=["ort-training"], known=known).name == "slow"
    assert choose(known=known).name == "fast"


def test_the_built_in_engines_are_preferred_in_this_order() -> None:
    assert list(engines()) == ["onnxruntime", "ort-training", "ort-converted"]
    assert choose(offered=["ort-training", "step"]).name == "onnxruntime"


def test_the_reason_explains_why_preferred_engines_are_not_used() -> None:
    found = choose(offered=["step", "ort-training"], known={"fast": FAST_UNAVAILABLE, "slow": SLOW})
    assert found.name == "slow"
    assert found.reason == "fast cannot be used: no GPU"
    assert choose("slow", known={"fast": FAST, "slow": SLOW}).reason == "it was requested"


def test_the_error_for_an_unknown_name_lists_all_engines() -> None:
    with pytest.raises(EngineUnknownError, match=r"'quick'.*fast, slow"):
        choose("quick", known={"fast": FAST, "slow": SLOW})


@pytest.mark.parametrize(
    ("known", "wanted", "offered", "reason"),
    [
        ({"fast": FAST_UNAVAILABLE, "slow": SLOW}, "fast", None, "no GPU"),
        ({"fast": FAST, "slow": SLOW}, "fast", ["ort-training"], r"ort-training.*not for step"),
        ({"fast": FAST}, None, ["ort-training"], "not for step"),
        ({"fast": FAST}, None, [], "files for no engine"),
    ],
)
def test_the_error_for_an_unusable_engine_has_the_reason(
    known: dict[str, Maker], wanted: str | None, offered: list[str] | None, reason: str
) -> None:
    with pytest.raises(EngineUnavailableError, match=reason):
        choose(wanted, offered, known)


@needs_ort_training
def test_the_bundled_artifacts_have_files_for_native_training() -> None:
    offered = load_manifest(DEFAULT_ARTIFACTS).engines
    assert choose(offered=offered).name == "onnxruntime"
    assert {"onnxruntime", "ort-training"} <= engines().keys()


def test_choosing_an_engine_does_not_load_its_library() -> None:
    code = "import sys, fedbus.agents.runtime.engines as e; e.choose(); sys.exit('onnxruntime' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", code], timeout=60, check=False).returncode == 0


def test_the_dispatcher_needs_neither_onnx_nor_an_engine() -> None:
    unwanted = {"onnx", "onnxruntime", "artifacts"}
    code = f"import sys, fedbus.agents.dispatcher.service; sys.exit(bool({unwanted} & {{*sys.modules}}))"
    assert subprocess.run([sys.executable, "-c", code], timeout=60, check=False).returncode == 0


@pytest.mark.parametrize(
    ("source", "message"),
    [
        ("", "has no ENGINE"),
        ("class Half:\n    label = opens = 'half'\nENGINE = Half()\n", "without preference, rejection_reason, open"),
        ("import nothing_of_this_name\n", "cannot be imported: ModuleNotFoundError"),
    ],
)
def test_the_error_for_a_module_without_an_engine_names_its_file(
    source: str, message: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "unfinished.py").write_text(source)
    monkeypatch.setattr(
        fedbus.agents.runtime.engines, "__path__", [*fedbus.agents.runtime.engines.__path__, str(tmp_path)]
    )
    monkeypatch.delitem(sys.modules, "fedbus.agents.runtime.engines.unfinished", raising=False)
    with pytest.raises(EngineMalformedError, match=rf"agents/runtime/engines/unfinished\.py .*{message}"):
        choose()
