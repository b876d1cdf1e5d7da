"""Write a report as report.json and report.html. The HTML file is the dashboard with the run's events embedded."""

from __future__ import annotations

import base64
from collections.abc import Sequence
from html import escape
from pathlib import Path

from fedbus.agents.runtime.bundled_files import PAGE
from fedbus.bus.process.outputs import check_output
from fedbus.tools.analysis.report.content import RunReport
from fedbus.tools.views.photos import Photos
from fedbus.tools.views.user_statistics import UserSummary

VIEWER = PAGE / "viewer.html"
"""The dashboard as a single file that works offline. The build of the browser client creates it."""
_RUNS_MARK = "<!-- runs -->"
"""Comment in the viewer that is replaced by the recordings."""


def check_report_outputs(out_dir: Path) -> None:
    """Raise OutputTakenError if ``out_dir`` has a report.json or a report.html that fedbus did not write."""
    check_output(out_dir / "report.json", r'\{\s*"run": "[^"]*",\s*"status":')
    check_output(out_dir / "report.html", r".*<title>[^<]*fedbus</title>")


def write_report(
    report: RunReport,
    runs: Sequence[bytes],
    out_dir: Path,
    measured: UserSummary | None = None,
    photos: Photos | None = None,
    table: bytes = b"",
) -> list[Path]:
    """Write report.json and report.html into ``out_dir``, and return their paths. Create the folder if it is missing.

    Without a built browser client, only report.json is written.

    Args:
        report: report on the first run.
        runs: recordings from ``recorded_to_view`` of this run and of others to compare it with.
        out_dir: folder for the files.
        measured: the accuracy for each user of the first run, if the page cannot compute it from the events.
        photos: the photos of the first run.
        table: the first run's rounds as CSV, which the page offers for download.

    Raises:
        OutputTakenError: see ``check_report_outputs``.
    """
    check_report_outputs(out_dir)
    out_dir.mkdir(parents=True, exist_ok=True)
    json_path = write_json(report, out_dir)
    html_path = out_dir / "report.html"
    if not VIEWER.is_file():
        return [json_path]
    page = render_html(VIEWER.read_text(encoding="utf-8"), report.run, runs, measured, photos, table)
    html_path.write_text(page, encoding="utf-8")
    return [json_path, html_path]


def write_json(report: RunReport, out_dir: Path) -> Path:
    """Write report.json, after ``check_report_outputs``."""
    path = out_dir / "report.json"
    path.write_text(report.model_dump_json(indent=2) + "\n", encoding="utf-8")
    return path


def write_site_report(run: str, site: str, recording: bytes, out_dir: Path) -> None:
    """Write report.html at a site. Its ``recording`` lacks the events of the other sites."""
    if VIEWER.is_file():
        page = render_html(VIEWER.read_text(encoding="utf-8"), run, [recording], site=site)
        (out_dir / "report.html").write_text(page, encoding="utf-8")


def render_html(
    viewer: str,
    title: str,
    runs: Sequence[bytes],
    measured: UserSummary | None = None,
    photos: Photos | None = None,
    table: bytes = b"",
    site: str = "",
) -> str:
    """Return the viewer's HTML with the data embedded as script elements, which the page finds by their types.

    ``site`` names the site whose report this is, if any. ``write_report`` describes the other arguments.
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
    data = "\n".join(
        f'<script type="application/{kind}">{base64.b64encode(part).decode()}</script>' for kind, part in parts
    )
    titled = viewer.replace("<title>fedbus</title>", f"<title>{escape(title)} – fedbus</title>", 1)
    return titled.replace(_RUNS_MARK, data, 1)
