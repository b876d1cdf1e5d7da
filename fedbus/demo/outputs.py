"""Write the results of ``fedbus demo`` into its folder: the recording, the report and the models."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from fedbus.agents.core.learning.encodings import encoded_size
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS, DEFAULT_HELD_OUT_DATA
from fedbus.bus.client import Bus
from fedbus.bus.process.files import link_or_copy
from fedbus.bus.process.outputs import Output, together
from fedbus.bus.process.receipts import RECEIPT
from fedbus.bus.process.systems import create_private_folder
from fedbus.data.dataset import MANIFEST_NAME
from fedbus.data.wording import size_text
from fedbus.demo.listener import DemoListener
from fedbus.demo.storage import store_whole_model
from fedbus.labels.from_run import list_if_possible
from fedbus.models.export import check_model_outputs, remove_export, write_model
from fedbus.models.run_model import ExportFormat, fetched_model
from fedbus.preparing.models.pretrained import all_pretrained
from fedbus.replays.summary_recording import record_run
from fedbus.reports.run_outputs import check_run_outputs
from fedbus.reports.saved_report import SavedReport, save_report
from fedbus.requests.sources import RunSources
from fedbus.runs.lookup import DATA_FOLDER, RECORDING
from fedbus.runs.views.run import RunView
from fedbus.system.client_mix import ClientMix

MOST_RECORDED_BYTES = 256 << 20
"""Largest size of all updates that a demo records."""
NEWEST_FOLDER = "newest"
"""Folder of the newest model, if another one is the run's result."""
_LINKS = Output("inputs of a demo")
_GIVEN = ("given-model", "given-held-out")
"""Folders below ``DATA_FOLDER`` with links to the artifacts and to the held-out examples."""


def check_demo_outputs(out: Path) -> None:
    """Raise OutputTakenError if a demo's results might replace a foreign or an edited file."""
    check_run_outputs(out)
    check_model_outputs(out / NEWEST_FOLDER)
    for name in _GIVEN:
        _LINKS.check(*_linked_files(out / DATA_FOLDER / name))


def _linked_files(folder: Path) -> list[Path]:
    return [path for path in sorted(folder.glob("*")) if path.is_file() and path.name != RECEIPT]


class Outputs(NamedTuple):
    """What a demo has written: its report, the round of the model in each folder, and lines on its list of labels."""

    saved: SavedReport
    models: dict[Path, int]
    about_labels: list[str]


async def write_outputs(
    bus: Bus,
    view: RunView,
    sources: RunSources,
    mix: ClientMix,
    out: Path,
    listener: DemoListener,
    *,
    is_pretrained: bool,
) -> Outputs:
    """Write all files of a run that has ended, in place of those of an earlier one."""
    started = view.started
    assert started is not None
    models = written_models(view, with_newest=False)

    async def export(rounds: dict[Path, int]) -> None:
        for folder, number in rounds.items():
            await export_round(bus, started, number, out, folder)

    async def document() -> tuple[SavedReport, list[str]]:
        labels = await list_if_possible(bus, started, listener.warn)
        about_labels = [] if labels is None else await asyncio.to_thread(listener.about_labels, labels)
        await record_demo(bus, view, sources.artifacts, out / RECORDING, listener)
        await asyncio.to_thread(keep_for_export, sources, out / DATA_FOLDER)
        return await save_report(bus, view.run, out, clients=mix, photos=True, recording=out), about_labels

    with listener.busy("writing recording, report and model"), together(out):
        # Each takes a core for seconds.
        documented, failure = await asyncio.gather(document(), export(models), return_exceptions=True)
        if isinstance(documented, BaseException):
            raise documented
        saved, about_labels = documented
        # Each export of a pretrained model repeats its large frozen layers, so the main job writes only one. The
        # recording has the trained layers of every round.
        is_main_job = is_pretrained and saved.report.agreement is not None and saved.view.has.user_figures
        all_models = written_models(saved.view, with_newest=not is_main_job)
        if failure is None:
            await export(dict(all_models.items() - models.items()))
        for folder in (Path(), Path(NEWEST_FOLDER)):
            if failure is not None or folder not in all_models:
                remove_export(out / folder)
    # Recording and report are kept even if the model cannot be exported.
    if failure is not None:
        raise failure
    return Outputs(saved, all_models, about_labels)


def written_models(view: RunView, *, with_newest: bool = True) -> dict[Path, int]:
    """Return the round of each model to write, by its folder relative to that of the demo.

    The demo's folder itself gets the run's result. If the newest model is another one, it goes into ``NEWEST_FOLDER``.
    """
    newest = view.newest_model_round
    if newest == 0 or (view.finished and view.finished.has_learned_nothing):
        return {}
    chosen = view.result_round
    models = {Path(): chosen}
    if with_newest and chosen != newest:
        models[Path(NEWEST_FOLDER)] = newest
    return models


async def export_round(bus: Bus, started: RunStarted, number: int, out: Path, folder: Path) -> None:
    """Export the model of a round as ONNX into a folder below ``out``."""
    async with fetched_model(bus, started, number, artifacts=all_pretrained()) as model:
        await asyncio.to_thread(write_model, model, out / folder, (ExportFormat.ONNX,))


def keep_for_export(sources: RunSources, data_folder: Path) -> None:
    """Link the artifacts and held-out examples that the demo was given into its folder, for `fedbus model export`.

    Its recording lacks them. Those that fedbus bundles, caches or has prepared there need no link.
    """
    known = {folder.resolve() for folder in (DEFAULT_ARTIFACTS, DEFAULT_HELD_OUT_DATA, *all_pretrained())}
    for name, source in zip(_GIVEN, (sources.artifacts, sources.evaluated_on), strict=True):
        target = data_folder / name
        if source.resolve().is_relative_to(data_folder.resolve()):
            continue
        needs_links = source.resolve() not in known and (source / MANIFEST_NAME).is_file()
        if needs_links:
            create_private_folder(data_folder)
            with _LINKS.staging(target, outdated=_LINKS.written_in(target)) as staged:
                for file in _linked_files(source):
                    link_or_copy(file, staged / file.name)
        else:
            _LINKS.remove(*_LINKS.written_in(target))
            with suppress(OSError):
                target.rmdir()


async def record_demo(bus: Bus, view: RunView, artifacts: Path, path: Path, listener: DemoListener) -> None:
    """Record the run. Large updates are left out, because they would take minutes and gigabytes."""
    assert view.started is not None
    parameters = view.started.base_model.size // 4  # A parameter is a float32.
    update_size = encoded_size(view.started.config.encoding, parameters)
    size = update_size * sum(round_.submitted for round_ in view.rounds.values())
    is_large = size > MOST_RECORDED_BYTES
    if is_large:
        # Such a recording has all files of the model.
        await store_whole_model(bus, artifacts)
    await record_run(bus, view.run, path, include="summary" if is_large else "replay")
    if is_large:
        listener.note(f"{path.name} lacks the updates, which have {size_text(size)} and which only a replay needs")
