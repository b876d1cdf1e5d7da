"""Write a file that somebody downloads from the dashboard: a zipped model, the rounds as CSV, or the report.

``downloads.py`` starts this program as a process, and sends it the request as JSON on standard input. A
failure is one line on standard output, and an exit code.
"""

from __future__ import annotations

import asyncio
import json
import sys
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from zipfile import ZipFile

from fedbus.agents.core.schemas.events import RunStarted
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.bus.broker.settings import BusSettings
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError
from fedbus.dashboard.results.downloads import EXIT_REFUSED, EXIT_UNKNOWN
from fedbus.dashboard.results.pooled_paper import pooled_paper
from fedbus.models.export import write_model
from fedbus.models.run_model import export_for_sites, fetched_model
from fedbus.preparing.models.pretrained import all_pretrained
from fedbus.reports.saved_report import rounds_csv, save_report
from fedbus.reports.write import PHOTO_FOLDER
from fedbus.runs.lookup import CONNECT_S, RunUnknownError, find_run
from fedbus.runs.models import ModelUnknownError


async def write(
    broker: BusSettings,
    run: str,
    number: int | None,
    file: Path,
    *,
    is_pooled: bool = False,
    is_for_site: bool = False,
    with_held_out: bool = False,
) -> None:
    """Write the download that the name of ``file`` selects.

    Args:
        number: the round of the model, which only ``model.zip`` needs.
        file: ``model.zip``, ``rounds.csv``, ``report.html`` or ``report-with-photos.zip``. Other files may be written
            into its folder too.
        is_pooled: write the report for a viewer, who gets no figure of a single site.
        is_for_site: write the model for a site that labels its own photos.
        with_held_out: a report's photos may be held-out ones.
    """
    async with Bus.connect(broker, name="download", wait_s=CONNECT_S, create_streams=False) as bus:
        started = await find_run(bus, run)
        if is_pooled:
            saved = await save_report(bus, run, out=None)
            await asyncio.to_thread(file.write_text, pooled_paper(saved.view).page(), "utf-8")
        elif is_for_site:
            _pack(await _write_for_site(bus, started, number, file.parent), file)
        elif file.name == "model.zip":
            async with fetched_model(bus, started, number, artifacts=all_pretrained()) as model:
                paths = await asyncio.to_thread(write_model, model, file.parent, (model.main_format,))
            _pack(paths, file)
        elif file.suffix == ".csv":
            # Without a folder, ``save_report`` only reads the run.
            saved = await save_report(bus, run, out=None)
            await asyncio.to_thread(file.write_bytes, rounds_csv(saved.view))
        else:
            has_photos = file.name == "report-with-photos.zip"
            saved = await save_report(bus, run, file.parent, photos=has_photos, with_held_out=with_held_out)
            # report.html is the last path. It is missing if the dashboard is not built, which the last line then says.
            if saved.paths[-1].suffix != ".html":
                raise FedbusError(saved.lines[-1])
            if has_photos:
                _pack([saved.paths[-1], *sorted(file.parent.glob(f"{PHOTO_FOLDER}/[!.]*"))], file)


async def _write_for_site(bus: Bus, started: RunStarted, number: int | None, folder: Path) -> list[Path]:
    """Write the model that a site with Python keeps in its folder, and return the paths."""
    manifest = ArtifactManifest.model_validate_json(await bus.objects.get(started.artifacts))
    form, roles = export_for_sites(manifest)
    async with fetched_model(bus, started, number, artifacts=all_pretrained(), roles=roles) as model:
        # Each of these can be about a single other site.
        without_sites = replace(model, doubts=(), side_by_side=(), contents="")
        return await asyncio.to_thread(write_model, without_sites, folder, (form,))


def _pack(paths: Sequence[Path], file: Path) -> None:
    """Move files from the folder of a ZIP file into it."""
    with ZipFile(file, "w") as archive:
        for path in paths:
            archive.write(path, path.relative_to(file.parent))
            path.unlink()


if __name__ == "__main__":
    request = json.load(sys.stdin)
    try:
        settings = BusSettings(**request["broker"])
        asyncio.run(write(settings, request["run"], request["round"], Path(request["file"]), **request["reader"]))
    except FedbusError as error:
        sys.stdout.write(f"{error.with_hint} [{error.code}]\n")
        sys.exit(EXIT_UNKNOWN if isinstance(error, RunUnknownError | ModelUnknownError) else EXIT_REFUSED)
