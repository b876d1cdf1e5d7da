"""Declare and parse the option ``--round``, with which commands choose one of a run's models."""

from __future__ import annotations

from typing import Annotated

import typer

from fedbus.runs.models import BEST, RoundChoice

ModelRound = Annotated[
    str | None,
    typer.Option(
        "--round",
        metavar="ROUND",
        help="Round whose model to use: its number, 0 for the base model, or best. Default: the run's result.",
    ),
]


def round_choice(text: str | None, option: str = "--round") -> RoundChoice:
    """Parse the value of ``--round``, or of another ``option`` that takes a round.

    Raises:
        typer.BadParameter: the value is neither a number nor ``best``.
    """
    if text is None or text == BEST:
        return text
    if text.isascii() and text.isdigit():
        return int(text)
    raise typer.BadParameter(f"{text!r} is neither a round number nor best", param_hint=f"'{option}'")
