"""``fedbus plot``: draw the results of an experiment as a figure for print."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from fedbus.cli.shared.console import console
from fedbus.experiments.figures.plotted import read_plotted


def plot(
    experiment: Annotated[
        list[Path],
        typer.Argument(
            metavar="SWEEP",
            help="A sweep file, the folder of a sweep, a comparison or a cross-validation, or recordings.",
        ),
    ],
    out: Annotated[Path, typer.Option("-o", "--out", help="File to write: .pdf, .svg or .png.")] = Path("figure.pdf"),
    metric: Annotated[
        str,
        typer.Option(
            "--metric",
            help="What the curves show: accuracy, loss, precision, recall, f1, auc, or one class as in recall:fraud. "
            "users draws a bar for each user instead, or for each fold of a cross-validation.",
        ),
    ] = "accuracy",
    x: Annotated[str, typer.Option("--x", help="The horizontal axis: rounds, megabytes or seconds.")] = "rounds",
    only: Annotated[
        list[str] | None,
        typer.Option("--only", metavar="NAME", help="Draw only the curves or panels of this name. Can be repeated."),
    ] = None,
    short: Annotated[bool, typer.Option("--short", help="Draw the short form of the sweep file.")] = False,
) -> None:
    """Draw curves with bands over the seeds, or bars for the users, as a figure for print. Simulate nothing."""
    # Imported here, because matplotlib loads slowly.
    from fedbus.experiments.figures.figure import FIGURES, draw, format_of

    # This rejects an unknown file ending before the recordings are read.
    format_of(out)
    FIGURES.check(out)
    draw(read_plotted(experiment, short=short), out, metric=metric, x=x, only=only or ())
    console.print(str(out), soft_wrap=True)
