"""Write a report as report.json and report.html. The HTML file is the dashboard with the run's events embedded.

The photos lie in a folder beside it, so that report.html shows them in place and carries none.

A report with a page of its own would have to repeat every diagram of the dashboard. The price is that report.html needs
JavaScript, and writing it needs the built dashboard.
"""

from __future__ import annotations

import base64
import hashlib
import os
from collections.abc import Mapping, Sequence
from html import escape
from pathlib import Path

from fedbus.agents.runtime.bundled_files import PAGE
from fedbus.bus.process.outputs import Output, together
from fedbus.bus.process.systems import shell_word
from fedbus.reports.content import RunReport
from fedbus.runs.views.photos import Photo, Photos
from fedbus.runs.views.user_statistics import UserSummary

PHOTO_FOLDER = "report-photos"
_NAME_CHARACTERS = 16

REPORT_JSON = "report.json"
REPORT_HTML = "report.html"
REPORTS = Output("report", last=(REPORT_HTML,))
VIEWER = PAGE / "viewer.html"
"""The dashboard as a single file that works offline. The build of the browser client creates it."""
_RUNS_MARK = "<!-- runs -->"
"""Comment in the viewer that is replaced by the recordings."""


def check_report_outputs(out_dir: Path) -> None:
    """Raise OutputTakenError unless a report may replace the files in ``out_dir``."""
    REPORTS.check(out_dir / REPORT_JSON, out_dir / REPORT_HTML, *_earlier_files(out_dir))


def replace_report(out_dir: Path, files: Mapping[str, bytes]) -> list[Path]:
    """Write a report's files by name, delete the other ones of an earlier report, and return the new paths.

    The paths leave out the photos.
    """
    photos = out_dir / PHOTO_FOLDER
    with together(out_dir) as change:
        paths = REPORTS.write_all(out_dir, files, outdated=_earlier_files(out_dir))
        if any(path.parent == photos for path in paths):
            change.keep_private(photos)
    return [path for path in paths if path.parent == out_dir]


def _earlier_files(out_dir: Path) -> list[Path]:
    return [*REPORTS.written_in(out_dir), *REPORTS.written_in(out_dir / PHOTO_FOLDER)]


def json_file(report: RunReport) -> dict[str, bytes]:
    """Return report.json by its name."""
    return {REPORT_JSON: (report.model_dump_json(indent=2) + "\n").encode()}


def html_file(
    title: str,
    runs: Sequence[bytes],
    measured: UserSummary | None = None,
    photos: Photos | None = None,
    table: bytes = b"",
    site: str = "",
    recording: Path | None = None,
) -> dict[str, bytes]:
    """Return the photos and then report.html by their names, or no file if the browser client is not built.

    Args:
        runs: recordings from ``recorded_to_view`` of a run and of others to compare it with.
        measured: the accuracy for each user of the first run, if the page cannot compute it from the events.
        photos: the photos of the first run.
        table: the first run's rounds as CSV, which the page offers for download.
        site: the site whose report this is, if any. Its recording lacks the events of the other sites.
        recording: the first run's recording or its folder, if there is one. The page's commands name it.
    """
    if not VIEWER.is_file():
        return {}
    photo_files: dict[str, bytes] = {}
    if photos is not None:
        photos, photo_files = _with_files(photos)
    page = render_html(VIEWER.read_text(encoding="utf-8"), title, runs, measured, photos, table, site, recording)
    return photo_files | {REPORT_HTML: page.encode()}


def render_html(
    viewer: str,
    title: str,
    runs: Sequence[bytes],
    measured: UserSummary | None = None,
    photos: Photos | None = None,
    table: bytes = b"",
    site: str = "",
    recording: Path | None = None,
) -> str:
    """Return the viewer's HTML with the data embedded as script elements, which the page finds by their types.

    ``html_file`` describes the arguments.
    """
    parts = [("fedbus", run) for run in runs]
    if measured is not None:
        parts.append(("fedbus-users", measured.model_dump_json().encode()))
    if photos is not None:
        parts.append(("fedbus-photos", photos.model_dump_json().encode()))
    if table:
        parts.append(("fedbus-rounds", table))
    if site:
        parts.append(("fedbus-site", site.encode()))
    if recording is not None:
        parts.append(("fedbus-recording", os.fsencode(shell_word(_from_working_directory(recording)))))
    data = "\n".join(
        f'<script type="application/{kind}">{base64.b64encode(part).decode()}</script>' for kind, part in parts
    )
    titled = viewer.replace("<title>fedbus</title>", f"<title>{escape(title)} – fedbus</title>", 1)
    return titled.replace(_RUNS_MARK, data, 1)


def _from_working_directory(path: Path) -> str:
    """Return a relative path, because people share reports, and an absolute one may have their name."""
    try:
        return os.path.relpath(path.resolve())
    except ValueError:
        # On Windows, no relative path leads to another drive.
        return str(path)


def _with_files(photos: Photos) -> tuple[Photos, dict[str, bytes]]:
    """Return the photos with a relative path in place of each image, and the files by these paths."""
    files = {}

    def path_of(image: str, suffix: str) -> str:
        content = base64.b64decode(image)
        # With a name from the content, a report never shows the photos of another one's folder.
        name = hashlib.sha256(content).hexdigest()[:_NAME_CHARACTERS]
        path = f"{PHOTO_FOLDER}/{name}{suffix}"
        files[path] = content
        return path

    def linked(photo: Photo) -> Photo:
        return photo.model_copy(update={"image": path_of(photo.image, ".jpg")})

    groups = [group.model_copy(update={"photos": tuple(map(linked, group.photos))}) for group in photos.groups]
    correction = photos.correction
    if correction is not None:
        images = tuple(path_of(image, ".png") for image in correction.images)
        correction = correction.model_copy(update={"photo": linked(correction.photo), "images": images})
    return photos.model_copy(update={"groups": tuple(groups), "correction": correction}), files
