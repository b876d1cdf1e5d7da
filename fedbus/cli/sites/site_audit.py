"""``fedbus site audit``: print who did what with the data of sites, at the coordinator or at a site.

The coordinator's audit trail is stored in the broker. A site reads its own log of sent messages (``SENT_LOG``) instead.
"""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from fedbus.bus.process.logs import escaped
from fedbus.bus.process.server_features import has_server_features, require_server_features
from fedbus.sites.approvals.audit_text import audit_lines
from fedbus.sites.process.folder import open_for_operator
from fedbus.sites.records.audit import SENT_LOG


def audit(
    site: Annotated[str, typer.Argument(metavar="[SITE]", help="At the coordinator: only this site.")] = "",
    out: Annotated[
        Path | None,
        typer.Option("--out", "-o", file_okay=False, help="At a site: its folder. Default: the current one."),
    ] = None,
) -> None:
    """Print who did what with the data of sites, in order of time.

    The coordinator gets invitations, revocations, starts, cancellations, withdrawals, deletions and reads. A site gets
    what it was asked and what it sent, and needs no server for that.
    """
    if site and out:
        raise typer.BadParameter("SITE is for the coordinator, and --out for a site; give only one")
    folder = out or Path()
    # A folder with the log of sent messages shows that the command runs at a site. Otherwise, ask the broker.
    if not site and (folder / SENT_LOG).is_file():
        open_for_operator(folder)
        for line in audit_lines(folder):
            typer.echo(escaped(line))
    elif out:
        raise typer.BadParameter(f"{out} has no {SENT_LOG}; name the folder of fedbus site join")
    elif not (site or has_server_features()):
        raise typer.BadParameter("go to the folder of fedbus site join, or name it with --out")
    else:
        require_server_features("the coordinator's audit")
        # Imported here, because a site's install has no client for the broker.
        from fedbus.cli.server.audit_trail import print_trail

        print_trail(site)
