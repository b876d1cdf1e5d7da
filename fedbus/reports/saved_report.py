"""Read a run from a bus or a recording, and save its report in a folder.

The files are report.json and report.html. A fit also gets coefficients.csv, and a study the files of its paper.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from fedbus.agents.core.learning.evaluation import EvaluationDetails
from fedbus.agents.runtime.bundled_files import missing_page_hint
from fedbus.bus.interface import EventBus
from fedbus.data.wording import number_of
from fedbus.reports.build import build_report
from fedbus.reports.content import RunReport
from fedbus.reports.details import read_details
from fedbus.reports.embedded_recording import recorded_to_view
from fedbus.reports.paper_files import paper_files, paper_of
from fedbus.reports.tables import table_of
from fedbus.reports.write import PHOTO_FOLDER, check_report_outputs, html_file, json_file, replace_report
from fedbus.result_tables.typed import as_csv
from fedbus.runs.fit_result import refuse_study
from fedbus.runs.lookup import RunSource, events_so_far
from fedbus.runs.photos import read_photos
from fedbus.runs.views.doubts import earlier_result
from fedbus.runs.views.photos import Photos
from fedbus.runs.views.run import RunView
from fedbus.runs.views.user_results import NoUserResultsError, users_of_result
from fedbus.runs.views.user_statistics import UserResults
from fedbus.statistics.fit_tables import coefficient_files
from fedbus.system.client_mix import ClientMix


@dataclass(frozen=True)
class SavedReport:
    """A report and its files.

    Attributes:
        report: the content of report.json.
        view: the run's state after its events.
        paths: the written files. report.html is the last one, but is missing if the dashboard is not built.
        why_no_users: why the report lacks the accuracy for each user, if the operator can change that.
        photos: the photos of report.html, if they were requested for a run with images.
        details: the results by class of the run's result, if it is a classifier that has them.
    """

    report: RunReport
    view: RunView
    paths: Sequence[Path]
    why_no_users: str
    photos: Photos | None
    details: EvaluationDetails | None = None

    @property
    def lines(self) -> list[str]:
        """The lines that a command prints about the files."""
        lines = [str(path) for path in self.paths]
        shown = _whose(self.photos) if self.photos else ""
        if self.paths and self.paths[-1].suffix != ".html":
            lines.append(f"report.html was not written, because the dashboard is not built ({missing_page_hint()})")
        elif self.photos is not None and self.photos.missing:
            lines.append(f"report.html has no photos, because {self.photos.missing}")
        elif shown:
            lines[-1] += f" shows {shown}, which are in {PHOTO_FOLDER}/ beside it"
        return lines


def _whose(photos: Photos) -> str:
    """Say whose photos a report shows, or return "" if it has none."""
    in_groups = [photo for group in photos.groups for photo in group.photos]
    held_out = sum(not photo.user for photo in in_groups)
    of_users = [photo.image for photo in in_groups if photo.user]
    if photos.correction and photos.correction.photo.image not in of_users:
        of_users.append(photos.correction.photo.image)
    parts = []
    if held_out:
        parts.append(number_of(held_out, "test photos", commas=False))
    if of_users:
        parts.append(f"{len(of_users)} of the users' photos")
    return " and ".join(parts)


async def save_report(
    bus: EventBus,
    run: str,
    out: Path | None,
    *,
    clients: ClientMix | None = None,
    others: Sequence[RunSource] = (),
    users: UserResults | None = None,
    photos: bool = False,
    with_held_out: bool = True,
    recording: Path | None = None,
) -> SavedReport:
    """Build the report of a run, and write it into ``out``. Print nothing.

    Args:
        out: folder for the report. Without one, no file is written.
        clients: number of started clients of each kind. Without it, the report counts clients that submitted updates.
        others: runs that report.html shows in the same charts.
        users: the accuracy for each user, if the events do not suffice for it.
        photos: write some of the users' photos beside report.html, which shows them, if the run has images.
        with_held_out: these may also be held-out photos.
        recording: the run's recording or its folder, which the commands in report.html then name.

    Raises:
        OutputTakenError: the report would replace a foreign or an edited file. Nothing has changed then.
    """
    if out is not None:
        check_report_outputs(out)
    events = await events_so_far(bus, run)
    view = RunView.of(events)
    if others and view.started:
        for started in (view.started, *(other.started for other in others)):
            refuse_study(started, "scores to compare")
    details = await read_details(bus, view)
    counts = {"browser": clients.browser, "native": clients.native} if clients else None
    why_no_users = ""
    is_measured = users is not None
    if users is None:
        try:
            users = users_of_result(view, events, details)
        except NoUserResultsError as error:
            # An error without a hint is nothing that the operator could change, so it is not shown.
            why_no_users = f"{error.message}: {error.hint}" if error.hint else ""
    result = build_report(view, details, clients=counts, users=users)
    paths = []
    shown_photos = None
    if out is not None and (paper := paper_of(view)):
        paths = replace_report(out, json_file(result) | paper_files(paper))
    elif out is not None:
        if photos and view.started is not None and view.has.images:
            shown_photos = await read_photos(bus, view.started, with_held_out=with_held_out)
        # report.html embeds a recording of each run, and computes its charts from these.
        runs = [await recorded_to_view(bus, events)]
        for other in others:
            runs.append(await recorded_to_view(other.bus, await events_so_far(other.bus, other.started.run)))
        # The page needs the users' accuracies only if the caller has measured them. It derives others from the events.
        measured = result.user_results if is_measured else None
        page = html_file(result.run, runs, measured, shown_photos, rounds_csv(view), recording=recording)
        coefficients = coefficient_files(view.fit_result) if view.fit_result else {}
        paths = replace_report(out, coefficients | json_file(result) | page)
    of_result = view.result_details if earlier_result(view) else details
    return SavedReport(result, view, paths, why_no_users, shown_photos, of_result if view.has.classes else None)


def rounds_csv(view: RunView) -> bytes:
    """Return the table that a run's page offers for download."""
    return as_csv(table_of(view, "rounds")).encode()
