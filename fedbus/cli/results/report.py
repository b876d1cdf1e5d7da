"""``fedbus report``: write the report of a run, and print its summary."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated

import typer

from fedbus.agents.core.schemas.fits import FitResult
from fedbus.agents.core.views.contents import scores_complete_rows
from fedbus.agents.core.views.metric import measures_text
from fedbus.bus.interface import EventBus
from fedbus.bus.process.folder_locks import claimed
from fedbus.cli.shared.async_commands import asynchronous
from fedbus.cli.shared.command_groups import claims
from fedbus.cli.shared.console import console, print_warnings
from fedbus.cli.shared.listed_labels import listed_labels
from fedbus.cli.shared.run_source import RunOrRecording, opened_run, recording_path
from fedbus.cli.shared.token_options import for_researchers
from fedbus.data.wording import number_of, one_line
from fedbus.reports.build import class_reports
from fedbus.reports.content import RunReport
from fedbus.reports.saved_report import SavedReport, save_report
from fedbus.reports.text.agreement import agreement_in_words
from fedbus.reports.text.class_changes import sides_in_a_line
from fedbus.reports.text.classes import baseline_in_words
from fedbus.reports.text.rare_classes import rare_classes_summary
from fedbus.reports.text.real_users import absences, sites_table
from fedbus.reports.text.results import cost_in_words, means_in_words, privacy_in_words, results_in_words
from fedbus.reports.text.rounds import summary_table
from fedbus.reports.text.users import users_caption, users_table
from fedbus.result_tables.terminal import ruled_table
from fedbus.runs.views.doubts import advice_on_rounds
from fedbus.runs.views.refusals import refusal_of
from fedbus.runs.views.run import RunView
from fedbus.statistics.fit_tables import effects_table, title_with_rows
from fedbus.statistics.paper.terminal import study_summary
from fedbus.statistics.studies.results import StudyResult


@claims("out")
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
            help="Show some of the run's photos with their predictions. They go into a folder beside report.html.",
        ),
    ] = False,
) -> None:
    """Write report.json and report.html of a run, which may still be running."""
    async with contextlib.AsyncExitStack() as stack:
        first, *compared = [
            await stack.enter_async_context(opened_run(name, command="report")) for name in (run, *(compare or ()))
        ]
        name = first.started.run
        folder = out or Path("runs") / name
        if out is None:
            stack.enter_context(claimed(folder))
        recording = recording_path(run)
        saved = await save_report(first.bus, name, folder, others=compared, photos=photos, recording=recording)
        await print_report(first.bus, saved)


async def print_report(bus: EventBus, saved: SavedReport) -> None:
    """Print the run's summary and the paths of the report's files."""
    about_labels = await listed_labels(bus, saved.view.started) if saved.view.started else []
    if saved.view.has.coefficients:
        _print_fit(saved)
    else:
        print_warnings(saved.report.warnings)
        for line in agreement_in_words(saved.report):
            console.print(line, soft_wrap=True)
        _print_training(saved)
    for line in (*saved.lines, *about_labels):
        console.print(line, soft_wrap=True)


def _print_fit(saved: SavedReport) -> None:
    """Print the result of a fit. Its rounds are only steps on the way, so their scores are left out."""
    view = saved.view
    on_estimates = view.fit_result.warnings if view.fit_result else []
    on_scores = [warning for warning in saved.report.warnings if warning not in on_estimates]
    print_warnings(on_estimates if view.fit_result else doubts_before_result(view, on_scores))
    reason = f": {view.finished.reason}" if view.finished and view.finished.reason else ""
    console.print(one_line(f"{view.run} {view.status}{reason}"), soft_wrap=True)
    if view.study_result:
        print_study(view.study_result)
        return
    if view.fit_result is None:
        for line in refusal_of(view) or absences(saved.report):
            console.print(line, soft_wrap=True)
        return
    print_estimates(view.fit_result)
    print_warnings(on_scores)
    last_round = max(view.rounds)
    if scored := view.evaluations.get(last_round):
        rows = "complete test rows" if view.started and scores_complete_rows(view.started) else "test rows"
        console.print(f"on {scored.images:,} {rows}: {measures_text(scored.updated)}", soft_wrap=True)
    if saved.report.real_users:
        print_sites(saved.report, view)


def doubts_before_result(view: RunView, doubts: Sequence[str]) -> list[str]:
    """Return the doubts without those that ``print_study`` prints."""
    of_study = view.study_result.warnings if view.study_result else ()
    return [doubt for doubt in doubts if doubt not in of_study]


def print_estimates(result: FitResult) -> None:
    """Print a fit's title, its estimates and its notes. The caller has printed its warnings."""
    console.print(title_with_rows(result), soft_wrap=True)
    table = effects_table(result)
    if table.rows:
        console.print(ruled_table(table.headings, table.rows, "<<>", caption=table.caption or None))
    for line in (*result.other_notes, result.method):
        console.print(one_line(line), soft_wrap=True)


def print_study(study: StudyResult) -> None:
    """Print a study's main estimates, its refusals and its warnings."""
    for part in study_summary(study):
        console.print(part, soft_wrap=isinstance(part, str))


def _print_training(saved: SavedReport) -> None:
    """Print the summary of a trained model: its rounds, its results and costs, and how it serves each user."""
    result = saved.report
    view = saved.view
    has_rare_classes = print_rare_classes(view)
    console.print(summary_table(result))
    lines = (*results_in_words(result), means_in_words(result), cost_in_words(result), *privacy_in_words(result))
    for line in filter(None, lines):
        console.print(line, soft_wrap=True)
    if advice := advice_on_rounds(view, result.warnings):
        console.print(advice, soft_wrap=True)
    if timing := timing_in_words(view):
        console.print(timing, soft_wrap=True)
    if by_class := classes_line(saved):
        console.print(by_class, soft_wrap=True)
    # The caption of the rare classes has this baseline already.
    if not has_rare_classes and (baseline := baseline_line(saved)):
        console.print(baseline)
    if result.real_users:
        print_sites(result, view)
    elif not result.untrained_base:
        _print_users(saved)


def baseline_line(saved: SavedReport) -> str:
    """Say what a constant guess reaches on the examples of the run's result, or return ""."""
    result = saved.report.result
    return baseline_in_words(result, saved.details) if result and saved.details else ""


def classes_line(saved: SavedReport) -> str:
    """Say on which classes the run's result differs from the base model, or return "" without a fair comparison."""
    result = saved.report.result
    if result is None or result.base is None or saved.details is None:
        return ""
    return sides_in_a_line(class_reports(saved.details), saved.report.accuracy_name)


def _print_users(saved: SavedReport) -> None:
    result = saved.report
    if result.user_results is not None:
        console.print(users_table(result.user_results, result.users_accuracy_name))
        console.print(users_caption(result.user_results), soft_wrap=True)
    elif saved.why_no_users:
        console.print(f"no {result.accuracy_name} for each user, because {saved.why_no_users}", soft_wrap=True)


def print_sites(result: RunReport, view: RunView) -> None:
    """Print the scores that each site has measured, and which sites were absent."""
    table = sites_table(result, view.has)
    if table.rows:
        console.print(ruled_table(table.headings, table.rows, "<" * table.labels + ">"))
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
        # In a simulation, the seed also decides which updates come first, so the run can be repeated exactly.
        return ""
    closings = (round_.rules.closed for round_ in view.rounds.values())
    early = sum(closed is not None and closed.missing > 0 for closed in closings)
    # The sentence is only for runs whose examples and labels are on the server, and not at sites or with visitors.
    if not (early and view.has.labels):
        return ""
    is_asynchronous = view.started is not None and view.started.config.asynchronous is not None
    return (
        f"{number_of(early, 'rounds')} closed before all updates were in: the first ones counted, so the same seed may "
        f"give another model{'' if is_asynchronous else ' (--quorum 1 waits for all)'}"
    )
