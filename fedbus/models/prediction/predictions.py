"""Run an exported model on new examples, and turn its outputs into the rows of a CSV file."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial
from itertools import batched
from pathlib import Path
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.schemas.fits import FITS
from fedbus.artifacts.exported.session import ExportedSession
from fedbus.artifacts.graph_names import ESTIMATE, LOGITS
from fedbus.artifacts.model_specs import ImageSpec, TextClassifierSpec, VectorSpec
from fedbus.bus.process.folder_listing import ListedPath
from fedbus.data.file_access import files_below
from fedbus.data.images.image_sources import ImageSource, image_file
from fedbus.data.wording import Note, printable
from fedbus.models.prediction.examples import Example, NewExamples, PredictionError

_ARCHIVES = (".zip", ".tar", ".tgz", ".gz", ".7z", ".rar")
_NO_OUTPUT = "the model has no prediction, because a category is missing or unknown, or a number is extreme"


class Prediction(NamedTuple):
    """The cells for a file or a row. They are empty if a ``problem`` has prevented the prediction."""

    name: str
    cells: tuple[str, ...]
    problem: str = ""


def read_new(source: Path, graph: Path, session: ExportedSession, note: Note, *, out: Path | None) -> NewExamples:
    """Open the input with the reader that the model needs. ``out`` is the file for the predictions.

    Raises:
        FedbusError: the input is missing or of another kind, or the export is incomplete.
    """
    if not source.exists():
        raise PredictionError(f"there is no file or folder {source}", hint="check the path")
    if source.suffix.lower() in _ARCHIVES and isinstance(session.facts, ImageSpec):
        raise PredictionError(f"{source} is an archive", hint="unpack it, and name its folder")
    # Each reader is imported here, because it needs packages that the others do not.
    match session.facts:
        case ImageSpec() as model:
            from fedbus.models.prediction.photos import new_photos

            return new_photos(_files_of(source, leave_out=out), graph, model, note)
        case TextClassifierSpec() as model:
            from fedbus.models.prediction.texts import new_texts

            return new_texts(source, _files_of(source, leave_out=out), graph, model, note)
        case VectorSpec() as model:
            from fedbus.models.prediction.rows import new_rows

            return new_rows(source, graph, note, keeps_missing=model.architecture in FITS)
    raise PredictionError(
        "this model continues texts, and gives them no class",
        hint="the README.md of its export has a program for it",
    )


def columns_of(session: ExportedSession) -> tuple[str, ...]:
    """Return the names of a prediction's cells."""
    return {LOGITS: ("class", "probability"), ESTIMATE: ("estimate",)}.get(session.output, (session.output,))


def predict(session: ExportedSession, examples: Iterator[Example]) -> Iterator[Prediction]:
    """Yield a prediction for each example, in their order. Only one batch is in memory at a time."""
    no_cells = ("",) * len(columns_of(session))
    for batch in batched(examples, session.batch_size, strict=False):
        inputs = [example.inputs for example in batch if example.inputs is not None]
        outputs = iter(session.run(np.stack(inputs)) if inputs else ())
        for example in batch:
            output = None if example.inputs is None else next(outputs)
            if output is None or not np.isfinite(output).all():
                yield Prediction(example.name, no_cells, example.problem or _NO_OUTPUT)
            elif session.output == LOGITS:
                yield Prediction(example.name, _best_class(output, session.facts.classes))
            else:
                yield Prediction(example.name, (f"{output:.7g}",))


def _best_class(logits: NDArray[np.float32], classes: Sequence[str]) -> tuple[str, str]:
    best = int(logits.argmax())
    probability = 1 / np.exp(logits.astype(np.float64) - logits[best]).sum()
    return classes[best], f"{probability:.4f}"


def _files_of(source: Path, *, leave_out: Path | None) -> list[ImageSource]:
    """Return the files, named by their paths below a folder. ``leave_out`` is the file for the predictions."""
    folder = source if source.is_dir() else source.parent
    listed = files_below(source) if source.is_dir() else [ListedPath(source)]
    own_file = leave_out.resolve() if leave_out else None
    return [
        ImageSource(printable(path.relative_to(folder).as_posix()), None, partial(image_file, path, problem))
        for path, problem in listed
        if own_file is None or path.name != own_file.name or path.resolve() != own_file
    ]
