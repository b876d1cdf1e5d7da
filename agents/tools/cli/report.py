"""``fedbus report`` writes the report of a run. ``fedbus users`` measures its accuracy for each user."""

from __future__ import annotations

import asyncio
import contextlib
import shlex
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

import typer

from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.core.schemas.fits import FitResult
from fedbus.agents.core.views.doubts import advice_on_rounds
from fedbus.agents.core.views.metric import measures_text
from fedbus.agents.core.views.run import RunView
from fedbus.agents.core.views.user_results import NoUserResultsError, UserResults, summary_of, user_results
from fedbus.agents.runtime.photos import Photos, read_photos
from fedbus.agents.runtime.run_control.run_lookup import events_so_far
from fedbus.agents.tools.analysis.fit_tables import effects_table, read_result, result_in_words, write_coefficients
from fedbus.agents.tools.analysis.report import (
    RunReport,
    baseline_in_words,
    build_report,
    cost_in_words,
    lowest_users_table,
    means_in_words,
    privacy_in_words,
    rare_classes_summary,
    read_details,
    recorded_to_view,
    results_in_words,
    sides_in_a_line,
    summary_table,
    users_caption,
    users_table,
    write_report,
)
from fedbus.agents.tools.analysis.report.real_text import absences, fitting_sites_table, real_users_table
from fedbus.agents.tools.analysis.result_table import as_csv
from fedbus.agents.tools.analysis.tables import results_table, table_of
from fedbus.agents.tools.analysis.text_tables import ruled_table
from fedbus.agents.tools.cli.bus_commands import asynchronous
from fedbus.agents.tools.cli.console import console, print_warnings
from fedbus.agents.tools.cli.progress_bar import progress_bar
from fedbus.agents.tools.cli.run_source import RECORDING, RunOrRecording, RunSource, opened_run
from fedbus.agents.tools.cli.shared_options import Workers
from fedbus.agents.tools.cli.token_options import for_researchers
from fedbus.agents.tools.system.client_mix import ClientMix
from fedbus.bus.errors import ObjectMissingError
from fedbus.bus.interface import EventBus
from fedbus.bus.process.files import check_output, write_atomically
from fedbus.data.wording import one_line


@for_researchers
@asynchronous
async def report(
    run: RunOrRecording,
    out: Annotated[Path | None, typer.Option("-o", "--out", help="Folder for the report. Default: runs/RUN.")] = None,
    compare: Annotated[
        list[str] | None,
        typer.Option(
            "--compare",
            metavar="RUN",
            help="Add this run or recording to the charts of report.html. Repeat it for several.",
        ),
    ] = None,
    photos: Annotated[
        bool,
        typer.Option(
            "--photos/--no-photos",
            help="Show some of the users' photos with their predictions in report.html. Anyone with the file "
            "can see them.",
        ),
    ] = False,
) -> None:
    """Write report.json and report.html of a run, which may still be running."""
    async with contextlib.AsyncExitStack() as stack:
        first, *compared = [
            await stack.enter_async_context(opened_run(name, command="report")) for name in (run, *(compare or ()))
        ]
        name = first.started.run
        await make_report(first.bus, name, out or Path("runs") / name, others=compared, photos=photos)


@dataclass(frozen=True)
class SavedReport:
    """A report and its files.

    Attributes:
        why_no_users: why the report lacks the accuracy for each user, if the operator can change that.
        photos: the photos of report.html, if they were requested for a run with images.
        fitted: the result of a fit that has converged.
    """

    report: RunReport
    view: RunView
    paths: Sequence[Path]
    why_no_users: str
    photos: Photos | None
    fitted: FitResult | None = None

    @property
    def lines(self) -> list[str]:
        """The lines that a command prints about the files."""
        lines = [str(path) for path in self.paths]
        if self.paths and self.paths[-1].suffix != ".html":
            lines.append("report.html was not written, because the dashboard is not built: make setup")
        elif self.photos is not None and self.photos.missing:
            lines.append(f"report.html has no photos, because {self.photos.missing}")
        elif self.photos is not None and (count := sum(len(group.photos) for group in self.photos.groups)):
            folder = self.paths[-1].parent
            again = ["fedbus", "report", str(folder) if (folder / RECORDING).exists() else self.report.run]
            lines[-1] += f" contains {count} of the users' photos. To remove them:"
            lines.append(f"  {shlex.join([*again, '--no-photos', '-o', str(folder)])}")
        return lines


async def save_report(
    bus: EventBus,
    run: str,
    out: Path | None,
    *,
    clients: ClientMix | None = None,
    others: Sequence[RunSource] = (),
    users: UserResults | None = None,
    photos: bool = False,
) -> SavedReport:
    """Build the report of a run, and write it into ``out``. Print nothing.

    Args:
        out: folder for the report. Without one, no file is written.
        clients: number of started clients of each kind. Without it, the report counts clients that submitted updates.
        others: runs that report.html shows in the same charts.
        users: the accuracy for each user, if the events do not suffice for it.
        photos: embed some of the users' photos in report.html, if the run has images.
    """
    events = await events_so_far(bus, run)
    view = RunView.of(events)
    details = await read_details(bus, view)
    counts = {"browser": clients.browser, "native": clients.native} if clients else None
    reason, is_measured = "", users is not None
    if users is None:
        try:
            users = user_results(events, details)
        except NoUserResultsError as error:
            reason = f"{error.message}: {error.hint}" if error.hint else ""
    result = build_report(view, details, clients=counts, users=users)
    paths, shown = [], None
    fitted = await read_result(bus.objects, events)
    if out is not None:
        if photos and view.started is not None and view.has.images:
            shown = await read_photos(bus, view.started)
        runs = [await recorded_to_view(bus, events)]
        for other in others:
            runs.append(await recorded_to_view(other.bus, await events_so_far(other.bus, other.started.run)))
        paths = write_report(result, runs, out, result.user_results if is_measured else None, shown, rounds_csv(view))
        if fitted:
            paths.insert(0, write_coefficients(fitted, out))
    return SavedReport(result, view, paths, reason, shown, fitted)


def rounds_csv(view: RunView) -> bytes:
    """Return the table that a run's page offers for download."""
    return as_csv(table_of(view, "rounds")).encode()


async def make_report(
    bus: EventBus,
    run: str,
    out: Path | None,
    *,
    clients: ClientMix | None = None,
    others: Sequence[RunSource] = (),
    note: str = "",
    users: UserResults | None = None,
    photos: bool = False,
) -> None:
    """Call ``save_report``, and print the run's summary and the paths. ``note`` ends the summary's caption."""
    saved = await save_report(bus, run, out, clients=clients, others=others, users=users, photos=photos)
    result, view = saved.report, saved.view
    print_warnings(result.warnings)
    if view.has.fit:
        _print_fit(saved)
    else:
        _print_training(saved, note)
    for line in saved.lines:
        console.print(line, soft_wrap=True)


def _print_fit(saved: SavedReport) -> None:
    """Print the result of a fit. Its rounds are only steps on the way, so their scores are left out."""
    view, fitted = saved.view, saved.fitted
    reason = f": {view.finished.reason}" if view.finished and view.finished.reason else ""
    console.print(one_line(f"{view.run} {view.status}{reason}"), soft_wrap=True)
    for line in result_in_words(fitted) if fitted else absences(saved.report):
        console.print(line, soft_wrap=True)
    if fitted is None:
        return
    if (table := effects_table(fitted)).rows:
        console.print(ruled_table(table.headings, table.rows, "<<>", caption=table.caption or None))
    if scored := view.evaluations.get(max(view.rounds)):
        console.print(f"on {scored.images:,} held-out rows: {measures_text(scored.updated)}", soft_wrap=True)
    if saved.report.real_users:
        _print_real_users(saved.report, view)


def _print_training(saved: SavedReport, note: str) -> None:
    result, view = saved.report, saved.view
    has_rare_classes = print_rare_classes(view)
    console.print(summary_table(result, note=note))
    lines = (*results_in_words(result), means_in_words(result), cost_in_words(result), *privacy_in_words(result))
    for line in filter(None, lines):
        console.print(line, soft_wrap=True)
    if advice := advice_on_rounds(view, result.warnings):
        console.print(advice, soft_wrap=True)
    if timing := timing_in_words(view):
        console.print(timing, soft_wrap=True)
    if result.compared and result.per_class and 0 in view.merits:
        console.print(sides_in_a_line(result.per_class))
    if not has_rare_classes and (baseline := baseline_in_words(result.per_class)):
        console.print(baseline)
    if result.real_users:
        _print_real_users(result, view)
    elif result.user_results is not None:
        console.print(users_table(result.user_results))
        console.print(users_caption(result.user_results), soft_wrap=True)
    elif saved.why_no_users:
        console.print(f"no accuracy for each user, because {saved.why_no_users}", soft_wrap=True)


def _print_real_users(result: RunReport, view: RunView) -> None:
    table = fitting_sites_table(result) if view.has.fit else real_users_table(result)
    console.print(ruled_table(table.headings, table.rows))
    for line in filter(None, (table.caption, *absences(result))):
        console.print(line, soft_wrap=True)


def print_rare_classes(view: RunView) -> bool:
    """Print the results for the rare classes, and return whether there are any."""
    parts = rare_classes_summary(view)
    for part in parts:
        console.print(part, soft_wrap=isinstance(part, str))
    return bool(parts)


def timing_in_words(view: RunView) -> str:
    """Return a sentence if a round closed before all its updates were in, else an empty string.

    Another run with the same seed may then give another model.
    """
    if view.started is not None and view.started.simulated is not None:
        # The seed also decides which updates come first.
        return ""
    early = sum(round_.rules.closed is not None and round_.rules.closed.missing > 0 for round_ in view.rounds.values())
    if not (early and view.has.labels):
        return ""
    is_asynchronous = view.started is not None and view.started.config.asynchronous is not None
    return (
        f"{number_of(early, 'rounds')} closed before all updates were in: the first ones counted, so the same seed may "
        f"give another model{'' if is_asynchronous else ' (--quorum 1 waits for all)'}"
    )


@for_researchers
def users(
    run: RunOrRecording,
    alone: Annotated[
        bool,
        typer.Option(
            "--alone",
            help="Also train a model on the examples of each user alone, as often as the user took part in the run. "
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
        check_output(out, "user,examples,before,after")
        out.parent.mkdir(parents=True, exist_ok=True)
    results = asyncio.run(_measure(run, alone, workers))
    if isinstance(results, RunView):
        _print_real_users(build_report(results, None), results)
        table = table_of(results, "user_results")
    else:
        summary, table = summary_of(results), results_table(results)
        console.print(users_table(summary))
        console.print(users_caption(summary), soft_wrap=True)
        console.print(lowest_users_table(summary))
    if out is not None:
        write_atomically(out, as_csv(table).encode(), durable=False)
        console.print(str(out), soft_wrap=True)


async def _measure(run: str, alone: bool, workers: int | None) -> UserResults | RunView:
    """Return the results for each user, or the view of a run whose real users have measured them."""
    # Imported here, because the engines load slowly, and fedbus --help imports this module.
    from fedbus.agents.runtime.machine import available_cores
    from fedbus.agents.tools.analysis.users import measure_users, results_from_events

    async with opened_run(run, command="users") as source:
        events = await events_so_far(source.bus, source.started.run)
        if source.started.config.sites:
            return RunView.of(events)
        try:
            with progress_bar("users") as progress:
                return await measure_users(
                    source.bus, events, alone=alone, workers=workers or available_cores(), progress=progress
                )
        except ObjectMissingError:
            if alone:
                raise
            # Without the examples, the newest model cannot predict them, but the clients' predictions are known.
            return await results_from_events(source.bus, events)
