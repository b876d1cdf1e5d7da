"""Set up and run an edge site: ``fedbus site prepare`` and ``fedbus site up``.

Edges are superseded by ``fedbus site join``, whose sites need no broker and send no labels.
"""

from __future__ import annotations

import asyncio
import logging
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import Annotated

import typer
from pydantic import TypeAdapter, ValidationError

from fedbus.agents.runtime.connection import DEFAULT_GATEWAY_PORT, DEFAULT_STORE, dashboard_url, shared_connection
from fedbus.agents.runtime.location import EDGE_FILE, SEEN_BY_EDGES
from fedbus.agents.runtime.settings import SiteSettings, variable
from fedbus.bus.process.logs import configure
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.values import SiteName
from fedbus.data.dataset import load_dataset
from fedbus.data.partition import partition
from fedbus.data.wording import number_of
from fedbus.tools.cli.server.clients_option import given_clients
from fedbus.tools.cli.server.serve import DashboardPort
from fedbus.tools.cli.server.started_clients import StartedClients
from fedbus.tools.cli.shared.command_groups import claims, spelled
from fedbus.tools.cli.shared.console import console, print_notice
from fedbus.tools.cli.shared.interruption import until_interrupted
from fedbus.tools.cli.shared.options import option_of
from fedbus.tools.cli.shared.shared_options import Clients, DashboardHost, Threads
from fedbus.tools.run_control.data_defaults import partition_for
from fedbus.tools.run_control.edge_setup import make_edge
from fedbus.tools.run_control.run_sources import RunSources
from fedbus.tools.run_control.unused_examples import describe_unused
from fedbus.tools.system.chromium import check_clients
from fedbus.tools.system.client_mix import ClientMix
from fedbus.tools.system.edge import running_edge
from fedbus.tools.system.local_system import System, check_start

REPLACED = (
    "fedbus site join replaces edge sites: it needs no broker and sends no labels. See docs/sites/first_study.md."
)
log = logging.getLogger(__name__)


def checked_name(name: str) -> str:
    """Return the name of a site, or raise ``typer.BadParameter``."""
    try:
        return TypeAdapter(SiteName).validate_python(name)
    except ValidationError:
        raise typer.BadParameter(
            "a site name has 1 to 40 letters, digits, '-' and '_', and begins with a letter or digit"
            f"; {name[:50]!r} does not, or has letters beyond a to z"
        ) from None


@claims("out")
def prepare(
    dataset: Annotated[Path, typer.Argument(help="Dataset folder, written by fedbus data prepare.")],
    name: Annotated[
        str, typer.Option("--name", callback=checked_name, help="Name of the site. It must be unique at the hub.")
    ],
    out: Annotated[Path, typer.Option("--out", "-o", help="Folder for the site's data. It stays at the site.")],
    users: Annotated[
        int, typer.Option("--users", min=1, max=100_000, help="Number of users to partition the examples across.")
    ] = 10,
    examples: Annotated[int | None, option_of("images_per_user", default_text="enough for all")] = None,
    scheme: Annotated[str, option_of("sources.partition")] = RunSources.partition,
    seed: Annotated[int, option_of("seed", help="Random seed. The same seed gives the same result.")] = 0,
) -> None:
    """Partition a dataset across the users of an edge site, and write the file site.json for the hub."""
    loaded = load_dataset(dataset)
    chosen = partition_for(loaded.manifest, users=users, examples=examples, partition=scheme)
    owned = partition(loaded, *chosen, seed=seed)
    edge = make_edge(name, loaded, owned, out)
    user_count = number_of(len(edge.users), "users", commas=False)
    counts = f"{user_count} with {number_of(edge.examples, 'examples', commas=False)} in all"
    console.print(f"{name}: {counts}, which stay in {out}", soft_wrap=True)
    if edge.unused:
        print_notice(spelled(describe_unused(loaded, owned, chosen, "The site")))
    console.print(f"copy {out / EDGE_FILE} to the hub, and start a run there with --site {EDGE_FILE}", soft_wrap=True)


def up(
    folder: Annotated[Path, typer.Argument(help="Folder of the site, written by fedbus site prepare.")],
    hub: Annotated[
        str,
        typer.Option(
            envvar=variable(SiteSettings, "hub"),
            show_default=False,
            help="Address of the hub, including the login. To print it, run fedbus env site at the hub.",
        ),
    ],
    port: DashboardPort = DEFAULT_GATEWAY_PORT,
    host: DashboardHost = "127.0.0.1",
    clients: Clients = "none",
    threads: Threads = None,
) -> None:
    """Run an edge site until Ctrl-C: its connection to the hub, a labeller and a gateway.

    Clients that are started in the site's folder find its gateway.
    """
    mix = given_clients(clients)
    check_clients(mix)
    configure("site")
    # Warn before connecting, because the edge's labeller publishes the labels of an open run as soon as it has joined.
    print_notice(SEEN_BY_EDGES)
    print_notice(REPLACED)
    store = folder / DEFAULT_STORE
    check_start(store, gateway_port=port, host=host)
    system = running_edge(
        folder,
        hub,
        store,
        store / "logs",
        gateway_port=port,
        host=host,
        agreed=shared_connection(store),
        say=log.warning,
    )
    asyncio.run(until_interrupted(_up(system, mix, threads)))


async def _up(running: AbstractAsyncContextManager[System], mix: ClientMix, threads: int | None) -> None:
    """Start the edge and its clients, and keep them running until cancelled."""
    async with running as system:
        system.connection.write(system.store)
        console.print(f"dashboard  {dashboard_url(system.connection.env())}", soft_wrap=True)
        console.print(f"joined the hub; logs    {system.logs}   Stop with Ctrl-C.", soft_wrap=True)
        # Keep running if all these clients fail, because others can join.
        system.start_clients(mix, threads=threads, needed=False)
        async with background(StartedClients(mix, system.logs).report_failures(print_notice)):
            await asyncio.Event().wait()
