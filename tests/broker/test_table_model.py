"""A model that a run trained on a table is exported with a program for rows of the original file."""

from __future__ import annotations

import asyncio
import re
import subprocess
import sys
from ast import literal_eval
from pathlib import Path

import pytest
import torch

from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.exported.table_program import ROWS
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.sources.declared_model import Model, Vectors
from fedbus.bus.client import Bus
from fedbus.data.dataset import SCHEMA_NAME
from fedbus.data.tables.schema import SchemaFile, schema_file
from fedbus.models.export import write_model
from fedbus.models.run_model import fetched_model
from fedbus.preparing.checks.data_checks import DataMismatchError
from fedbus.requests.sources import DataForModel, RunSources
from fedbus.starting.begin import start_run
from tests.support.builders import config
from tests.unit.reports.test_table_usage import CLASSES, GERMAN, predictions, prepare_table, table


@pytest.mark.large
@pytest.mark.full
async def test_the_program_of_an_exported_model_runs_without_fedbus(bus: Bus, unique_run: str, tmp_path: Path) -> None:
    prepared, artifacts, out = prepare_table(table(GERMAN, ";"), tmp_path), tmp_path / "artifacts", tmp_path / "out"
    torch.manual_seed(0)
    (values,) = prepared.manifests[0].form.shape
    module = torch.nn.Linear(values, 2, bias=False)
    build_artifacts(Model(module, Vectors(values), CLASSES), BuildOptions("full"), artifacts, command="test")

    run = config(users=2).model_copy(update={"kind": "vectors"})
    started = await start_run(bus, unique_run, run, RunSources(artifacts, prepared.folders[0]))
    async with fetched_model(bus, started, None) as model:
        write_model(model, out)

    users = prepared.manifests[0]
    assert SchemaFile.model_validate_json((out / SCHEMA_NAME).read_bytes()) == schema_file(users.table, users.scaling)
    card = (out / "README.md").read_text()
    assert re.search(r"\| pay\\\|month \| \d+\.\d+ \| \d+\.\d+ \|", card)
    (program,) = re.findall(r"```python\n(.*?)```", card, re.DOTALL)
    (tmp_path / "people.csv").rename(out / ROWS)

    command = [sys.executable, "-c", program]
    done = await asyncio.to_thread(subprocess.run, command, cwd=out, capture_output=True, text=True, timeout=120)
    assert done.stderr == ""
    assert literal_eval(done.stdout) == predictions(prepared, module.weight.detach().numpy().T)

    # Other rows can continue the training only if they become the same values.
    (tmp_path / "other").mkdir()
    pay, _, *others = GERMAN
    other = prepare_table(table((pay, ["Koch", "Pilot", "Lehrer"], *others), ";"), tmp_path / "other").folders[0]
    again = DataForModel(RunSources(users=other), started.artifacts, started.base_model, started.dataset)
    with pytest.raises(DataMismatchError, match=r"other.* categories in column job: only .*other.* has Pilot"):
        await start_run(bus, f"{unique_run}-2", run, again)
