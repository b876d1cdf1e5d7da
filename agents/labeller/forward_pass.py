"""Compute the logits of an image classifier, with onnxruntime where that is faster than torch.

onnxruntime merges each batch normalisation and activation into the convolution before it. Other models gain little.
"""

from __future__ import annotations

import io
import logging
import threading
import warnings

import torch

from fedbus.artifacts.engines.sessions import InferenceSession, session_options

log = logging.getLogger(__name__)
_PIXELS = "pixel_values"
_TOLERANCE = 1e-3
"""Largest difference between a logit of torch and of onnxruntime."""
_EXPORTING = threading.Lock()
"""torch exports only one model at a time."""


class ForwardPass:
    """Computes logits. Several threads may call it at the same time.

    Args:
        example: what the model's image processor returns for one image. The model is exported to onnxruntime for this
            shape only, so inputs of any other shape fall back to torch.
    """

    def __init__(self, model: torch.nn.Module, example: dict[str, torch.Tensor]) -> None:
        self._model = model
        self._shapes = _shapes_of(example)
        self._session: InferenceSession | None = None
        if list(example) == [_PIXELS] and any(isinstance(part, torch.nn.BatchNorm2d) for part in model.modules()):
            try:
                self._session = _exported(model, example[_PIXELS])
            except Exception as error:
                log.debug("torch runs the labeller's model, because onnxruntime cannot: %s", error)

    def __call__(self, inputs: dict[str, torch.Tensor]) -> torch.Tensor:
        """Return the logits [n, classes] for the result of the image processor."""
        if self._session is not None and _shapes_of(inputs) == self._shapes:
            return _run(self._session, inputs[_PIXELS])
        with torch.inference_mode():
            logits: torch.Tensor = self._model(**inputs).logits
        return logits


def _shapes_of(inputs: dict[str, torch.Tensor]) -> dict[str, torch.Size]:
    return {name: values.shape[1:] for name, values in inputs.items()}


def _exported(model: torch.nn.Module, pixels: torch.Tensor) -> InferenceSession:
    """Return a session for the model. Raise an error unless it agrees with torch on another image."""
    file = io.BytesIO()
    with _EXPORTING, warnings.catch_warnings(action="ignore"), torch.no_grad():
        torch.onnx.export(model, (pixels,), file, input_names=[_PIXELS], opset_version=17, dynamo=False)  # type: ignore[arg-type]
        other = torch.rand(pixels.shape, generator=torch.Generator().manual_seed(0))
        expected = model(other).logits
    session = InferenceSession(file.getvalue(), session_options(1))
    torch.testing.assert_close(_run(session, other), expected, rtol=0, atol=_TOLERANCE)
    return session


def _run(session: InferenceSession, pixels: torch.Tensor) -> torch.Tensor:
    """Return the logits of a batch, image by image, because the exported graph has a fixed batch size of 1."""
    return torch.cat([torch.from_numpy(session.run(None, {_PIXELS: one.numpy()})[0]) for one in pixels.split(1)])
