"""``fedbus audit-privacy``: rebuild a simulated user's images from recorded updates.

A plain run has no noise, so ``--noise`` shows what noise would have hidden.
"""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Annotated

import typer
from rich.table import Table

from fedbus.agents.core.privacy.audit import Audit
from fedbus.agents.core.schemas.protection import DEFAULT_NOISE
from fedbus.bus.process.outputs import Output
from fedbus.cli.shared.console import console
from fedbus.cli.shared.run_source import RunOrRecording, opened_run
from fedbus.reports.privacy_audit import audit_user
from fedbus.runs.fit_result import refuse_study

_PICTURES = Output("picture of an audit")
MAX_NOISE = 100.0
"""Largest value of ``--noise``. With the largest clipping norm, the sampler could not draw much more."""
_PIXELS = {"__all__": {"pixels"}}
"""Tells pydantic to leave out the pixels of each item of a list."""


def audit_privacy(
    run: RunOrRecording,
    user: Annotated[str | None, typer.Option(help="Simulated user to attack. Default: the first one.")] = None,
    number: Annotated[
        int | None, typer.Option("--round", min=1, max=10_000, help="Round of the update. Default: the user's first.")
    ] = None,
    noise: Annotated[
        float | None,
        typer.Option(help=f"For a plain run: noise multiplier of the last column. Default: {DEFAULT_NOISE}."),
    ] = None,
    out: Annotated[
        Path | None, typer.Option("-o", "--out", help="PNG file to write. Default: RUN-USER.png, or none with --json.")
    ] = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print the result as JSON, without its pictures.")] = False,
) -> None:
    """Rebuild a simulated user's images from the recorded update, from the round's sum, and from the sum with noise.

    A recording needs --include all. If nothing comes out, that proves nothing.
    """
    if noise is not None and not 0 <= noise <= MAX_NOISE:
        raise typer.BadParameter(f"it must be 0 to {MAX_NOISE:g}", param_hint="'--noise'")
    if out is not None and out.suffix.lower() != ".png":
        raise typer.BadParameter("the name must end in .png", param_hint="'--out'")
    if out is not None:
        _PICTURES.check(out)
    audit = asyncio.run(_audit(run, user, number, noise))
    if out is None and not as_json:
        stem = Path(run).name.partition(".")[0] or audit.run
        out = Path(f"{stem}-{audit.user}.png")
    if out is not None:
        _write(audit, out)
    if as_json:
        typer.echo(audit.model_dump_json(exclude={"images": _PIXELS, "columns": {"__all__": {"pictures": _PIXELS}}}))
        return
    _print(audit)
    console.print(str(out), soft_wrap=True)


async def _audit(run: str, user: str | None, number: int | None, noise: float | None) -> Audit:
    async with opened_run(run, command="audit-privacy") as source:
        refuse_study(source.started, "trained updates to audit")
        return await audit_user(source.bus, source.started, user, number, noise)


def _write(audit: Audit, out: Path) -> None:
    # Imported here, because matplotlib loads slowly, and fedbus --help imports this module.
    from fedbus.reports.audit_picture import audit_picture

    _PICTURES.write(out, audit_picture(audit), durable=False)


def _print(audit: Audit) -> None:
    """Print how well each attack's pictures match the user's images and, as a control, those of strangers."""
    console.print(f"{audit.user} in round {audit.round} of {audit.run}", style="bold", soft_wrap=True)
    for name, value in audit.settings:
        console.print(f"{name}: {value}", soft_wrap=True)
    if audit.columns:
        table = Table("median correlation", "user", "strangers", "", box=None, padding=(0, 2, 0, 0))
        for column in audit.columns:
            scores = ("–" if score is None else f"{score:.2f}" for score in (column.correlation, column.strangers))
            table.add_row(column.title, *scores, column.result)
            table.add_row(f"  {column.origin}", style="dim")
        table.add_row("The mean image, which is no secret", f"{audit.baseline:.2f}")
        console.print(table)
    console.print(audit.verdict, style="bold", soft_wrap=True)
    for note in audit.notes:
        console.print(note, style="dim", soft_wrap=True)
