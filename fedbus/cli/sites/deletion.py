"""Erase data from the server, after a confirmation: ``fedbus site withdraw`` and ``fedbus run delete``.

A site's influence cannot be removed from a model, so a withdrawal lists the models that contain the site, each with a
command that trains the model again without the site.
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Collection, Sequence
from datetime import UTC, datetime
from typing import Annotated

import typer

from fedbus.agents.core.rounds.protected_settings import fewest_users, has_same_protection
from fedbus.agents.core.schemas.real_users import SiteState
from fedbus.agents.core.views.contents import contents_of
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.bus.schemas.invitations import invited_sites
from fedbus.cli.shared.bus_commands import connected
from fedbus.cli.shared.progress_bar import progress_bar
from fedbus.cli.shared.shared_options import RunArgument
from fedbus.coordinator.deletion.removal import (
    Erased,
    check_deletion,
    check_withdrawal,
    delete_run,
    runs_with_data_of,
    withdraw_site,
)
from fedbus.coordinator.site_lookup import site_states
from fedbus.data.wording import number_of
from fedbus.runs.lineage import RunHistory, read_lineage
from fedbus.runs.lookup import open_runs

Yes = Annotated[bool, typer.Option("--yes", help="Do not ask before deleting.")]
STAYS_OF_A_SITE = """
Not deleted:
  - its runs' models, schemas, pooled sums and pooled scores. Subtracting the other sites'
    figures from them reveals the site's totals. Once you have the new models: fedbus run delete RUN
  - its refusals and its own estimates (by_site) in the results of analysis plans, until you delete them
  - its name, and the kinds of its problems, in runs, logs and the audit trail
  - schema files, exports, reports, recordings, backups, and whatever other sites have received"""
STAYS_OF_A_RUN = """\
Not deleted: its name and how it ended, what other runs use, logs, the audit trail,
exports, reports, recordings, backups, and copies at sites and clients."""
STAYS_IN_A_CLUSTER = (
    "The replication logs of this cluster keep recent messages on disk, until its brokers compact them."
)


def withdraw(name: Annotated[str, typer.Argument(help="Name of the site.")], yes: Yes = False) -> None:
    """Revoke a site, and delete its summaries, updates, states and scores from the server.

    Open runs with its data are cancelled. Each model that contains the site is listed, with the command that makes it
    again without the site. The command is safe to repeat.
    """
    asyncio.run(_describe_withdrawal(name))
    _confirm(f"Withdraw {name}?", yes=yes)
    asyncio.run(_withdraw(name))


def run_delete(run: RunArgument, yes: Yes = False) -> None:
    """Delete a finished run, with its events, its models, and the data that no other run uses.

    Its name stays taken. The command is safe to repeat.
    """
    asyncio.run(_check_deletion(run))
    _confirm(f"Delete {run} with all its models?", yes=yes)
    asyncio.run(_delete(run))


def _confirm(question: str, *, yes: bool) -> None:
    """Return if the operator confirms, or has passed --yes. Otherwise, end the command."""
    if yes:
        return
    if not sys.stdin.isatty():
        raise WrongUsageError("nothing was deleted, because there is no terminal to confirm it", hint="add --yes")
    if not typer.confirm(f"{question} This cannot be undone."):
        typer.echo("Nothing was deleted.")
        raise typer.Exit(1)


async def _describe_withdrawal(site: str) -> None:
    """Check that the site can be withdrawn, and print what that would delete and cancel."""
    async with connected("withdraw") as bus:
        await check_withdrawal(bus, site)
        runs = await runs_with_data_of(bus, site)
        cancelled = (await open_runs(bus)).keys() & runs
    typer.echo(f"This revokes {site}, and deletes its summaries.")
    if runs:
        typer.echo(f"It deletes its updates, states and scores in: {', '.join(runs)}")
        typer.echo("The other sites' updates there would reveal its own, so they go too. No replay is possible then.")
    if cancelled:
        typer.echo(f"It cancels: {', '.join(sorted(cancelled))}")


async def _withdraw(site: str) -> None:
    """Withdraw the site. Print what was erased, which models still contain the site, and what stays."""
    async with connected("withdraw", writes=True) as bus:
        with progress_bar("deleting") as progress:
            erased = await withdraw_site(bus, site, progress)
        lineage = await read_lineage(bus)
        still_open = await open_runs(bus)
        invited = invited_sites(await bus.tokens.all(), datetime.now(UTC))
        runs = lineage.containing(site)
        with_noise = [run for run in runs if run.started.config.row_epsilon]
        states = await site_states(bus) if with_noise else []
    typer.echo(f"{site} is withdrawn: {_counts(erased)}.")
    if erased.postponed:
        # No event refers to these objects yet, but they are so new that one may still follow.
        uploads = number_of(erased.postponed, "recent uploads")
        typer.echo(f"Kept {uploads} of unknown origin, which a run may still need. Repeat this command in an hour.")
    typer.echo(f"\nModels that contain {site}, and how to make them without it:" if runs else "No model contains it.")
    valid = {name for name, is_valid in invited.items() if is_valid}
    for run in runs:
        state = ", and the run is still open" if run.started.run in still_open else ""
        typer.echo(f"  {run.started.run}: {_rounds_with(site, run)}{state}")
        typer.echo(f"    {how_to_repeat(run, valid, states, studies=len(with_noise))}")
        if researcher := run.started.owner:
            typer.echo(f"    Let the researcher {researcher} start it. A researcher sees only their own runs.")
        if run.started.config.row_epsilon:
            # The run is a statistical fit with differential privacy, which each site pays for from its budget.
            typer.echo("    The new fit spends privacy budget again.")
    typer.echo(STAYS_OF_A_SITE)
    if erased.is_replicated:
        typer.echo(STAYS_IN_A_CLUSTER)


def _rounds_with(site: str, run: RunHistory) -> str:
    """Say which models of a run contain the site. All do if its base model already does."""
    if site in run.sites_in(0):
        return f"all its models, through {run.parent.started.run if run.parent else 'a deleted run'}"
    return f"from round {run.first_rounds[site]} on"


def how_to_repeat(
    run: RunHistory, invited: Collection[str], states: Sequence[SiteState] = (), *, studies: int = 1
) -> str:
    """Return the command that repeats a run with its invited sites, from an untrained model. Or say why none can.

    ``states`` has the sites' privacy budgets, which have to last for this many repeated ``studies``.
    """
    ancestry = run.ancestry(run.started.config.rounds)
    first, _ = ancestry[-1]
    config = first.started.config
    sites = [site for site in run.started.config.sites if site in invited]
    if not sites:
        return "None of its sites is left."
    if first.inherited:
        # Even the first remaining run began with a trained model, which came from a deleted run.
        return "Its untrained model was deleted. Start a new run, without --from."
    # The command takes the first run's settings, including its secure aggregation (masks) and its noise.
    if not has_same_protection(config, run.started.config):
        return f"Its protection differs from that of {first.started.run}. Start a new run, without --from."
    if len(sites) < fewest_users(config):
        return "Too few of its sites are left for secure aggregation. Start a new run, with more sites or without it."
    words = ["fedbus run start --from", first.started.run]
    # A fit has no interim models to choose from, and always begins anew.
    if contents_of(first.started).interim_models:
        words.append("--round 0")
    if first is not run:
        words.append(f"--rounds {sum(number for _, number in ancestry)}")
    budgets = [state for state in states if state.site in sites and state.budget]
    if budgets and config.row_epsilon:
        # Imported here, because other runs need no accounting of privacy.
        from fedbus.coordinator.budget_advice import suggested_epsilon

        epsilon = suggested_epsilon(budgets, studies=studies)
        if epsilon is None:
            return "Too little of its sites' privacy budgets is left to repeat it."
        words.append(f"--row-epsilon {min(epsilon, config.row_epsilon):g}")
    return " ".join([*words, "--sites", ",".join(sites), "--start-round"])


async def _check_deletion(run: str) -> None:
    async with connected("delete") as bus:
        await check_deletion(bus, run)


async def _delete(run: str) -> None:
    async with connected("delete", writes=True) as bus:
        with progress_bar("deleting") as progress:
            erased = await delete_run(bus, run, progress)
    typer.echo(f"{run} is deleted: {_counts(erased)}.")
    typer.echo(STAYS_OF_A_RUN)
    if erased.is_replicated:
        typer.echo(STAYS_IN_A_CLUSTER)


def _counts(erased: Erased) -> str:
    events = number_of(erased.events, "events", commas=False)
    return f"erased {events} and {number_of(erased.objects, 'objects', commas=False)}"
