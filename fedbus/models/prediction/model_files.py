"""Find the files of an exported model, which describe together how to prepare its inputs."""

from __future__ import annotations

from pathlib import Path

from fedbus.artifacts.exported.model_info import MODEL_INFO
from fedbus.bus.process.server_features import has_server_features
from fedbus.data.dataset import SCHEMA_NAME
from fedbus.models.export import INFERENCE
from fedbus.models.prediction.examples import PredictionError
from fedbus.runs.lookup import RECORDING

EXPORT_AGAIN = "keep the files of an export together"
if has_server_features():
    EXPORT_AGAIN += ", or export the model again with fedbus model export"


def exported_graph(model: Path) -> Path | None:
    """Return the ONNX file that a path is or contains, or None if the path must be opened as a run.

    Raises:
        PredictionError: it is a missing ONNX file, or an export without one.
    """
    if model.suffix == ".onnx":
        if not model.is_file():
            raise PredictionError(f"there is no file {model}", hint="name a run's folder, or that of an export")
        return model
    # The folders of early demos do not say how to prepare inputs, but their recordings do.
    is_described = (model / MODEL_INFO).is_file() or (model / SCHEMA_NAME).is_file()
    if is_described and (model / INFERENCE).is_file():
        return model / INFERENCE
    if is_described and not (model / RECORDING).is_file():
        hint = "export the model with --format onnx or int8" if has_server_features() else EXPORT_AGAIN
        raise PredictionError(f"{model} has no {INFERENCE}", hint=hint)
    return None


def beside(graph: Path, name: str) -> Path:
    """Return another file of the export. Raise PredictionError if it is missing."""
    path = graph.with_name(name)
    if not path.is_file():
        raise PredictionError(f"{path} is missing, which says how to prepare the model's inputs", hint=EXPORT_AGAIN)
    return path
