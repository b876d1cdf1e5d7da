"""Programs outside the checkout get completion and type errors, with the environment of `make` and with the wheel."""

from __future__ import annotations

import re
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest

from tests.installed.conftest import ROOT, environ, run
from tests.support.language_server import PYRIGHT, editor_in

PROGRAM = Path(__file__).with_name("typed_program.py")
MYPY_SETTINGS = """
[mypy]
check_untyped_defs = true
# Reading these packages would take most of the time.
[mypy-distributed.*,openai.*,peft.*,torch.*,transformers.*]
follow_imports = skip
follow_imports_for_stubs = true
[mypy-onnxruntime.*]
ignore_missing_imports = true
"""
IMPORTS_FEDBUS = re.compile(r"^\s*(import|from) .*\bfedbus\b", re.MULTILINE)
IMPORTS_UNKNOWN = re.compile(r"^\s*(import|from) (dask_jobqueue|datasets|evaluate|net|notify|scipy)\b", re.MULTILINE)
"""Finds modules that the tests' environment lacks, or has without types."""


@pytest.fixture(params=["editable", "wheel"])
def programs(request: pytest.FixtureRequest) -> Path:
    if request.param == "editable":
        return Path(sys.executable).parent
    return request.getfixturevalue("environment")


@pytest.fixture
def project(folder: Path) -> Path:
    (folder / PROGRAM.name).write_text(PROGRAM.read_text())
    (folder / "mypy.ini").write_text(MYPY_SETTINGS)
    return folder


def add_programs_of_manual(project: Path) -> None:
    for page in [ROOT / "README.md", *ROOT.glob("docs/**/*.md"), *ROOT.glob("examples/**/*.md")]:
        blocks = re.findall(r"```python\n(.*?)```", page.read_text(), re.DOTALL)
        for number, block in enumerate(blocks):
            if IMPORTS_FEDBUS.search(block) and not IMPORTS_UNKNOWN.search(block):
                (project / f"{page.stem}_{number}.py").write_text(textwrap.dedent(block))
    assert (project / "python_0.py").exists()


@pytest.mark.parametrize(
    "checker",
    [(PYRIGHT.with_name("pyright"), "--pythonpath"), (sys.executable, "-m", "mypy", "--python-executable")],
    ids=["pyright", "mypy"],
)
@pytest.mark.in_ci("wheel-pyright")
def test_each_mistake_is_an_error_and_the_manual_has_none(
    checker: tuple[str | Path, ...], programs: Path, project: Path
) -> None:
    add_programs_of_manual(project)
    command = [*checker, programs / "python", "."]
    done = subprocess.run(command, cwd=project, env=environ(programs), capture_output=True, text=True, check=False)
    found = set(re.findall(r"(\w+\.pyi?:\d+):(?:\d+ -)? error:", done.stdout))
    lines = enumerate(PROGRAM.read_text().splitlines(), 1)
    wrong = {f"{PROGRAM.name}:{number}" for number, line in lines if line.endswith("# wrong")}
    assert found == wrong, done.stdout + done.stderr


@pytest.mark.full
def test_an_editor_completes_settings_and_tables(programs: Path, project: Path) -> None:
    with editor_in(project, environ(programs)) as editor:
        assert "simulate" in editor.completions(PROGRAM.name, "simulate(round=3")
        assert "rounds=" in editor.completions(PROGRAM.name, "d=3")
        assert '"epochs"' in editor.completions(PROGRAM.name, 'epoch"')
        assert '"rounds"' in editor.completions(PROGRAM.name, 'round")')
        assert "to_csv" in editor.completions(PROGRAM.name, "head(")


def test_python_imports_only_fedbus_from_the_checkout_and_by_its_real_path(tmp_path: Path) -> None:
    program = """
import importlib.util
importlib.invalidate_caches()
for name in ("artifacts", "benchmarks", "data", "docs", "fedbus", "tests"):
    if spec := importlib.util.find_spec(name):
        print(*spec.submodule_search_locations)
"""
    folders = run(Path(sys.executable).parent, tmp_path, sys.executable, "-c", program).splitlines()
    assert [folder for folder in folders if "site-packages" not in folder] == [str(ROOT.resolve() / "fedbus")]
