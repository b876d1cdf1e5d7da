"""Write the results of ``fedbus demo`` into its folder: the recording, the report and the models."""

from __future__ import annotations

import asyncio
from pathlib import Path

from fedbus.agents.core.learning.encodings import encoded_size
from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.views.best import best_round, rounds_in
from fedbus.agents.core.views.run import RunView
from fedbus.agents.runtime.run_control.pretrained_artifacts import all_pretrained
from fedbus.agents.tools.analysis.model_export import INFERENCE, write_model
from fedbus.agents.tools.analysis.run_model import ExportFormat, fetched_model
from fedbus.agents.tools.analysis.summary_recording import record_run
from fedbus.agents.tools.cli.console import console
from fedbus.agents.tools.cli.progress_bar import busy_with
from fedbus.agents.tools.cli.report import make_report
from fedbus.agents.tools.cli.run_source import RECORDING
from fedbus.agents.tools.system.client_mix import ClientMix
from fedbus.bus.client import Bus
from fedbus.data.wording import size_text

MOST_RECORDED_BYTES = 256 << 20
"""Largest size of all updates that a demo records."""
NEWEST_FOLDER = "newest"
"""Folder of the newest model, if another one is the best."""


def written_models(view: RunView) -> dict[Path, tuple[int, str]]:
    """Return the round and a description of each model to write, by its folder relative to that of the demo.

    The demo's folder itself gets the best model that a round produced, even if the base model is better. If the newest
    model is another one, it goes into ``NEWEST_FOLDER``.
    """
    rounds = {round_.number: round_.evaluation for round_ in view.rounds.values() if round_.published_at}
    if not rounds:
        return {}
    newest = max(rounds)
    scored_pairs = (rounds_in(evaluation) for evaluation in rounds.values() if evaluation)
    best = best_round(trained for _base, trained in scored_pairs)
    if best is None:
        return {Path(): (newest, f"the model of round {newest}")}
    is_base_better = view.best is not None and view.best.round == 0
    rank = "the best that was trained" if is_base_better else "the best one"
    models = {Path(): (best.round, f"the model of round {best.round}, {rank}")}
    if best.round != newest:
        models[Path(NEWEST_FOLDER)] = (newest, f"the newest model (round {newest})")
    return models


async def write_all(bus: Bus, view: RunView, out: Path, mix: ClientMix, *, photos: bool) -> None:
    """Write the report, the best model and the newest one, and print the summary of all rounds."""
    assert view.started is not None
    models = written_models(view)
    note = "; ".join(f"{folder / INFERENCE}: {about}" for folder, (_, about) in models.items())
    await make_report(bus, view.run, out, clients=mix, note=note, photos=photos)
    console.print(str(out / RECORDING), soft_wrap=True)
    if not models:
        console.print(f"no round produced a model, so {INFERENCE} was not written")
    for folder, (number, _) in models.items():
        console.print(*await export_round(bus, view.started, number, out, folder), sep="\n", soft_wrap=True)


async def export_round(bus: Bus, started: RunStarted, number: int, out: Path, folder: Path) -> list[Path]:
    """Export the model of a round as ONNX into a folder below ``out``, and return the written files."""
    with busy_with(f"writing {folder / INFERENCE}"):
        async with fetched_model(bus, started, number, artifacts=all_pretrained()) as model:
            return await asyncio.to_thread(write_model, model, out / folder, (ExportFormat.ONNX,))


async def record_demo(bus: Bus, view: RunView, path: Path) -> None:
    """Record the run. Large updates are left out, because they would take minutes and gigabytes."""
    assert view.started is not None
    parameters = view.started.base_model.size // 4  # A parameter is a float32.
    update_size = encoded_size(view.started.config.encoding, parameters)
    size = update_size * sum(round_.submitted for round_ in view.rounds.values())
    is_large = size > MOST_RECORDED_BYTES
    with busy_with(f"writing {path.name}"):
        await record_run(bus, view.run, path, include="summary" if is_large else "replay")
    if is_large:
        console.print(
            f"{path.name} lacks the updates, which have {size_text(size)} and which only a replay needs",
            soft_wrap=True,
        )
