"""Export a recording without a broker."""

import csv

import pytest
from typer.testing import CliRunner

from fedbus.agents.core.schemas.events import ModelEvaluated
from fedbus.cli.main import app
from tests.conftest import SMALL_RUN


def test_a_recording_is_exported_with_all_its_rounds(recorded_run, tmp_path):
    result = CliRunner().invoke(app, ["export", "--to", "csv", str(SMALL_RUN), "-o", str(tmp_path)])
    assert result.exit_code == 0, result.output
    with (tmp_path / recorded_run.run / "rounds.csv").open() as file:
        exported = {int(row["round"]): float(row["loss"]) for row in csv.DictReader(file)}
    evaluated = [data for stored in recorded_run.events if isinstance(data := stored.event.data, ModelEvaluated)]
    losses = {0: evaluated[0].base.loss} | {data.round: data.updated.loss for data in evaluated}
    assert exported == pytest.approx(losses)
