"""Run an ONNX file that `fedbus model export` has written."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray
from pydantic import TypeAdapter, ValidationError

from fedbus.artifacts.errors import ModelExportError
from fedbus.artifacts.exported.inference import MODEL_SPEC_KEY, TASK_TYPE_KEY
from fedbus.artifacts.model_specs import ModelFacts
from fedbus.artifacts.task_type_names import DEFAULT_TASK_TYPE
from fedbus.bus.process.server_features import with_server_note

_BATCH_VALUES = 1 << 17
_BATCH_EXAMPLES = 64
"""Limits on the size of a batch, which bound its memory. A batch always has at least one example."""


class ExportedSession:
    """An exported model, ready for predictions. Threads may share it.

    Attributes:
        properties: the file's metadata.
        kind: its task type. A file without one is taken for "image-classification".
        facts: its input and classes.
        output: the name of its output.
        batch_size: how many examples it computes at a time.
    """

    def __init__(self, model: bytes | Path, *, threads: int = 0) -> None:
        """Open the model, by default for all cores. Raises ModelExportError unless fedbus has exported it."""
        # Imported here, because onnxruntime loads slowly.
        from fedbus.artifacts.engines.sessions import OPEN_ERRORS, InferenceSession, ort, session_options

        self.name = str(model) if isinstance(model, Path) else "the model"
        options = session_options(threads)
        # Idle threads would keep the cores from those that decode photos.
        options.add_session_config_entry("session.intra_op.allow_spinning", "0")
        try:
            source = self.name if isinstance(model, Path) else model
            self._session: Any = InferenceSession(source, options, providers=["CPUExecutionProvider"])
        except (OSError, ort.InvalidArgument, *OPEN_ERRORS):
            raise ModelExportError(f"{self.name} is not an ONNX model that onnxruntime can open") from None
        self.properties: Mapping[str, str] = self._session.get_modelmeta().custom_metadata_map
        self.kind = self.properties.get(TASK_TYPE_KEY, DEFAULT_TASK_TYPE)
        try:
            self.facts: ModelFacts = TypeAdapter(ModelFacts).validate_json(self.properties.get(MODEL_SPEC_KEY, ""))
        except ValidationError:
            hint = with_server_note("write it with fedbus model export")
            raise ModelExportError(f"{self.name} has no metadata about its input", hint=hint) from None
        self.output: str = self._session.get_outputs()[0].name
        self.batch_size = int(np.clip(_BATCH_VALUES // np.prod(self.facts.input_shape), 1, _BATCH_EXAMPLES))

    def run(self, inputs: NDArray[np.float32]) -> NDArray[np.float32]:
        """Return the outputs [n, ...] for n >= 1 inputs."""
        name = self._session.get_inputs()[0].name
        batches = (inputs[start : start + self.batch_size] for start in range(0, len(inputs), self.batch_size))
        return np.concatenate([self._session.run([self.output], {name: batch})[0] for batch in batches])
