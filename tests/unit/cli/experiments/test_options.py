"""The options that the commands for experiments share."""

import pytest
import typer
from typer.testing import CliRunner

from fedbus.cli.experiments.options import MetricNames


@pytest.mark.parametrize(
    ("names", "expected"), [(["loss", "best", "f1"], [["loss", "best", "f1"]]), ([], [None]), (["loss", "speed"], [])]
)
def test_a_command_gets_its_metrics_in_the_given_order_and_starts_only_if_all_are_known(names, expected):
    app, received = typer.Typer(), []

    @app.command()
    def show(metric: MetricNames = None):
        received.append(metric)

    result = CliRunner().invoke(app, [f"--metric={name}" for name in names])
    assert (received, result.exit_code) == (expected, 0 if expected else 2)
