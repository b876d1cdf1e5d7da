"""``fedbus data labels review`` for a label list. It is the part of that command which sites have too."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Annotated

import typer

from fedbus.cli.shared.command_groups import SitesPart
from fedbus.cli.shared.console import console

data_at_site = typer.Typer(cls=SitesPart, help="Work on a site's data.", no_args_is_help=True)
"""Stands for ``fedbus data`` where only sites and helpers run."""
_labels = typer.Typer(cls=SitesPart, help="Review the labels of photos.", no_args_is_help=True)
data_at_site.add_typer(_labels, name="labels")


@_labels.command("review")
def review_list(file: Annotated[Path, typer.Argument(help="The CSV file that the site's log names.")]) -> None:
    """Label photos on a page. If the site is running, print the address of its page."""
    from fedbus.bus.process.tasks import until_signal
    from fedbus.labels.label_list import LabelList
    from fedbus.labels.server import review_page, served_address

    labels = LabelList(file.with_suffix(".csv") if file.suffix == ".sqlite" else file)
    if served := served_address(labels):
        _say(f"Review the labels at {served}")
        _say("A site or another command already serves this page.")
        return

    async def serve() -> None:
        async with review_page(labels) as address:
            _say(f"Review the labels at {address}")
            _say("Each label that you correct or confirm is saved at once. Press Ctrl-C when you are done.")
            await asyncio.Event().wait()

    asyncio.run(until_signal(serve()))
    console.print()
    with labels.opened() as store:
        if store.run().is_at_site:
            _say(f"The site's next round uses your labels in {labels.path}.")
        else:
            _say(f"To train with your labels in {labels.path}, run the command again that trained the model.")


def _say(line: str) -> None:
    console.print(line, soft_wrap=True)
