"""Export a run's result for ``fedbus model predict``, from a recording or a broker. Sites cannot import this."""

from __future__ import annotations

import asyncio
from pathlib import Path

from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.bus.errors import BrokerUnavailableError
from fedbus.bus.recording.files import is_recording_name
from fedbus.cli.shared.progress_bar import busy_with
from fedbus.cli.shared.run_source import opened_run, prepared_beside
from fedbus.models.export import INFERENCE, write_model
from fedbus.models.prediction.examples import PredictionError
from fedbus.models.run_model import ExportFormat, fetched_model
from fedbus.preparing.models.pretrained import all_pretrained

_MODEL_HINT = "first name the model: the folder of a demo or an export, a recording, or a run on a running broker"


def graph_of_run(run: str, folder: Path, problem: str) -> Path:
    """Export the result of a run into a folder, and return the ONNX file. Errors begin with ``problem``."""
    path = Path(run)
    is_name_of_run = path.name == run
    has_recording = any(map(is_recording_name, (path, *path.glob("*"))))
    if not is_name_of_run and not has_recording:
        raise PredictionError(problem, hint=_MODEL_HINT)
    try:
        asyncio.run(_export_result(run, folder))
    except BrokerUnavailableError as error:
        raise PredictionError(f"{problem}, and {error.message}", hint=_MODEL_HINT) from None
    return folder / INFERENCE


async def _export_result(run: str, folder: Path) -> None:
    async with opened_run(run, command="model") as source:
        artifacts = (DEFAULT_ARTIFACTS, *prepared_beside(run), *all_pretrained())
        with busy_with(f"loading the model of {run}"):
            async with fetched_model(source.bus, source.started, None, artifacts=artifacts) as model:
                if model.main_format != ExportFormat.ONNX:
                    raise PredictionError(
                        f"only the code that has trained {model.run} can run its model",
                        hint=f"fedbus model export {run} -o model writes the weights for it",
                    )
                await asyncio.to_thread(write_model, model, folder, (ExportFormat.ONNX,))
