"""``fedbus site join --show``: print what the site would send, without a connection."""

from __future__ import annotations

import json

import typer

from fedbus.bus.process.logs import escaped, escaped_json
from fedbus.cli.shared.console import errors
from fedbus.sites.approvals.study_request import reading_lines
from fedbus.sites.learner import SiteSetup
from fedbus.sites.learners.opening import first_summary


def print_preview(setup: SiteSetup) -> None:
    """Print what the site has found and what it would send."""
    summary = first_summary(setup)
    if summary:
        typer.echo(escaped_json(summary.decode()).encode())
    elif setup.code:
        typer.echo("Your own code reads the data, so the site sends no summary of them.")
    for line in reading_lines(setup):
        typer.echo(escaped(line), err=True)
    allows_teacher = not (setup.code or setup.budget)
    if allows_teacher and (summary is None or json.loads(summary)["data"] == "images"):
        # Imported here, because only sites with photos install Pillow.
        from fedbus.sites.photos.overview import found_lines

        for line in found_lines(setup):
            typer.echo(escaped(line), err=bool(summary))
    errors.print(_what_runs_send(setup, has_only_photos=not (summary or setup.code)), soft_wrap=True)


def _what_runs_send(setup: SiteSetup, *, has_only_photos: bool) -> str:
    """Return the note on what the site would send besides its summary."""
    if setup.budget:
        return "Nothing was sent or spent. All that the site sends in a run has differential privacy too."
    scores = "no scores" if setup.keeps_scores else "sums of its scores"
    if has_only_photos:
        return (
            f"Nothing was sent. In a run, the site sends sums over groups of at least {setup.min_count} photos, and "
            f"{scores}. Photos and the names of their files stay here (docs/sites/data_protection.md)."
        )
    return (
        "Nothing was sent. In a run, the site also sends its numbers of examples, an update of the model in each "
        f"round, and {scores} (docs/sites/data_protection.md)."
    )
