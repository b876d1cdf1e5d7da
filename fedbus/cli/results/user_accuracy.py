"""``fedbus users``: show how well a run's model serves each of its users.

The server has the examples of simulated users, so this command measures their accuracy. For sites, it prints the scores
that they have sent.
"""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Annotated

import typer

from fedbus.agents.core.schemas.measures import ACCURACY
from fedbus.agents.core.views.contents import RunContents, contents_of
from fedbus.bus.errors import ObjectMissingError
from fedbus.bus.process.outputs import Output
from fedbus.cli.results.report import print_sites
from fedbus.cli.shared.console import console
from fedbus.cli.shared.progress_bar import progress_bar
from fedbus.cli.shared.run_source import RunOrRecording, opened_run
from fedbus.cli.shared.shared_options import Workers
from fedbus.cli.shared.token_options import for_researchers
from fedbus.reports.build import build_report
from fedbus.reports.tables import results_table, table_of
from fedbus.reports.text.users import lowest_users_table, users_caption, users_table
from fedbus.result_tables.typed import as_csv
from fedbus.runs.fit_result import refuse_study
from fedbus.runs.lookup import events_so_far
from fedbus.runs.views.run import RunView
from fedbus.runs.views.user_statistics import UserResults, summary_of

_TABLES = Output("table of users")


@for_researchers
def users(
    run: RunOrRecording,
    alone: Annotated[
        bool,
        typer.Option(
            "--alone",
            help="Also train each user's local-only baseline, for as many rounds as the user took part in. "
            "This takes about as long as the run.",
        ),
    ] = False,
    out: Annotated[
        Path | None, typer.Option("-o", "--out", help="CSV file to write, with a row for each user.")
    ] = None,
    workers: Workers = None,
) -> None:
    """Show the accuracy for each user before and after a run: means, spread, and the worst tenth of the users."""
    if out is not None:
        _TABLES.check(out)
    results, has = asyncio.run(_measure(run, alone, workers))
    if isinstance(results, RunView):
        print_sites(build_report(results, None), results)
        table = table_of(results, "user_results")
    else:
        summary = summary_of(results)
        table = results_table(results)
        worded = has.worded_on_own if results.measured_on == "held-back" else has.worded
        measure = worded(ACCURACY).name
        with_base = not has.untrained_base
        console.print(users_table(summary, measure, with_base=with_base))
        console.print(users_caption(summary, with_base=with_base), soft_wrap=True)
        console.print(lowest_users_table(summary, measure, with_base=with_base))
    if out is not None:
        _TABLES.write(out, as_csv(table).encode(), durable=False)
        console.print(str(out), soft_wrap=True)


async def _measure(run: str, alone: bool, workers: int | None) -> tuple[UserResults | RunView, RunContents]:
    """Return the accuracy for each user, and what the run has. At sites, the run's state has their scores."""
    # Imported here, because the engines load slowly, and fedbus --help imports this module.
    from fedbus.agents.runtime.machine import available_cores
    from fedbus.simulation.user_accuracy import measure_users, results_from_events

    async with opened_run(run, command="users") as source:
        refuse_study(source.started, "accuracy for each user")
        events = await events_so_far(source.bus, source.started.run)
        has = contents_of(source.started)
        users_are_sites = has.named_users
        if users_are_sites:
            return RunView.of(events), has
        try:
            with progress_bar("users") as progress:
                results = await measure_users(
                    source.bus, events, alone=alone, workers=workers or available_cores(), progress=progress
                )
        except ObjectMissingError:
            if alone:
                raise
            # A recording may lack the examples. Fall back on the predictions that clients reported during the run.
            results = await results_from_events(source.bus, events)
        return results, has
