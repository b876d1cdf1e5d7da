"""Run the programs of docs/use/python.md, the exports of docs/use/results.md, and the notebook."""

from __future__ import annotations

import importlib.util
import re
import shlex
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

import fedbus
from fedbus.agents.runtime.connection import InstanceInfo
from tests.commands.conftest import ROOT, Shell, write_own_modules
from tests.support.collector import collecting

# A comment "not run" exempts the program below it.
PROGRAMS = re.findall(r"(?<!-->\n)```python\n(.*?)```", (ROOT / "docs/use/python.md").read_text(), re.DOTALL)
EXPORTS = (ROOT / "docs/use/results.md").read_text()


@pytest.mark.docs
@pytest.mark.usefixtures("programs_with_torch")
@pytest.mark.full
async def test_the_programs_of_the_page_run_in_order(shell: Shell, fedbus_system: InstanceInfo) -> None:
    write_own_modules(shell.folder)
    local, own_data, connected, recorded = PROGRAMS[:4]
    first = await shell.start_program(sys.executable, "-c", local)
    assert await first.ended(within_s=100) == 0, first.said
    assert re.search(r"round 2: \d+\.\d%", first.said)
    own = await shell.start_program(sys.executable, "-c", own_data)
    assert await own.ended(within_s=200) == 0, own.said
    assert "320 examples for training" in own.said
    fedbus_system.write(shell.folder / ".fedbus")
    for program, says in ((connected, "completed with the best model in round"), (recorded, "native-2")):
        running = await shell.start_program(sys.executable, "-c", program)
        assert await running.ended(within_s=60) == 0, running.said
        assert says in running.said


@pytest.mark.docs
async def test_the_tests_of_the_page_pass(
    fedbus_bus: fedbus.Fedbus, fedbus_recording: Callable[[str], fedbus.Recording]
) -> None:
    page: dict[str, Any] = {}
    exec(PROGRAMS[4], page)
    await page["test_a_round_makes_the_model_better"](fedbus_bus)
    page["test_an_old_run_still_replays"](lambda _: fedbus_recording("../replay/small_run.jsonl.gz"))


@pytest.mark.docs
def test_the_simulated_tests_of_the_page_pass() -> None:
    page: dict[str, Any] = {}
    exec(PROGRAMS[5], page)
    tests = [test for name, test in page.items() if name.startswith("test_")]
    assert len(tests) == 2
    for test in tests:
        test()


@pytest.mark.docs
@pytest.mark.full
async def test_the_program_with_typed_settings_runs(shell: Shell) -> None:
    running = await shell.start_program(sys.executable, "-c", PROGRAMS[6])
    assert await running.ended(within_s=60) == 0, running.said
    assert "round" in running.said


@pytest.mark.docs
async def test_the_exports_of_the_page_end_with_where_to_look(shell: Shell, fedbus_system: InstanceInfo) -> None:
    fedbus_system.write(shell.folder / ".fedbus")
    await shell.run(
        "run", "start", "--start-round", "--name", "shop", "--users", "3", "--examples", "2", "--rounds", "1"
    )
    commands = [shlex.split(line)[1:] for line in EXPORTS.splitlines() if line.startswith("fedbus export ")]
    assert [words[2] for words in commands] == ["csv", "parquet", "tensorboard", "mlflow", "wandb", "otel"]
    # MLflow's database takes longest to make, and tests/broker/test_exports.py looks at what all of them wrote.
    for words in commands[:3]:
        assert "shop: completed, 1 round exported; see " in await shell.run(*words)
    with collecting() as collector:
        said = await shell.run(*commands[-1], OTEL_EXPORTER_OTLP_ENDPOINT=collector.url)
    assert f"see the traces of fedbus at {collector.url}" in " ".join(said.split())
    assert len(collector.traces()) == 1
    kept = {str(path.relative_to(shell.folder)) for path in shell.folder.glob("*/shop/*")}
    assert {"runs/shop/rounds.csv", "tables/shop/users.parquet"} < kept


@pytest.mark.docs
@pytest.mark.usefixtures("programs_with_fedbus")
@pytest.mark.full
def test_the_notebook_runs_from_its_first_cell_to_its_last(tmp_path: Path) -> None:
    nbformat = pytest.importorskip("nbformat")
    spec = importlib.util.spec_from_file_location("run_notebook", ROOT / "docs" / "run_notebook.py")
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    shown = [cell.outputs for cell in module.run(tmp_path).cells if cell.cell_type == "code"]
    kept = [cell.outputs for cell in nbformat.read(module.PAGE, 4).cells if cell.cell_type == "code"]
    assert shown[-1][0].data == kept[-1][0].data == {"text/plain": "[]"}, "the replay differs"
    assert "image/png" in shown[-2][0].data
