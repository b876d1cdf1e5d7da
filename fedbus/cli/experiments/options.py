"""The options that ``fedbus sweep``, ``compare`` and ``cross-validate`` share."""

from __future__ import annotations

from typing import Annotated

import typer

from fedbus.bus.errors import FedbusError
from fedbus.experiments.scores.measures import FORMS, measures_of


def _checked_names(names: list[str] | None) -> list[str] | None:
    """Return the values of --metric unchanged. Typer calls this while parsing, so an unknown name fails at once."""
    try:
        measures_of(names)
    except FedbusError as error:
        raise typer.BadParameter(f"{error.message}: {error.hint}") from None
    return names


MetricNames = Annotated[
    list[str] | None,
    typer.Option(
        "--metric",
        metavar="NAME",
        callback=_checked_names,
        help=f"What to show: {FORMS}. Can be repeated. Default: the accuracy, best_by, and more if a class is rare.",
    ),
]
Central = Annotated[
    bool,
    typer.Option("--central", help="Add the baseline: the same model, trained on all users' examples in one place."),
]
