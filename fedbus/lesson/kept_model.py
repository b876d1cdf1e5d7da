"""Write the model of a lesson into one HTML file, which classifies photos without a server.

The file contains the ONNX graphs that the phones use, so it predicts as they do. An export to plain ONNX would contain
the float32 backbone, which is two to four times as large.
"""

from __future__ import annotations

import base64
from collections.abc import Sequence
from pathlib import Path

from fedbus.agents.runtime.bundled_files import PAGE, missing_page_hint
from fedbus.artifacts.errors import ModelExportError
from fedbus.artifacts.manifest import STEP, TRAINABLE, ArtifactManifest, load_manifest
from fedbus.artifacts.model_input import RESIZING_KEY, describe_resizing, input_of

_TEMPLATE = "kept.html"
_RUNTIME = "ort-wasm-simd-threaded.wasm.gz"
"""The binary of onnxruntime-web that the gateway serves. The template lacks it, so that a wheel contains no copy."""
_FILES_MARK = b"<!-- files -->"
"""The position in the template where the embedded files go. The page's script finds each by its ``data-role``."""


def kept_page(artifacts: Path, model: bytes, things: Sequence[str]) -> bytes:
    """Return an HTML file that shows how likely each thing is for a photo. The file makes no network request.

    Args:
        artifacts: folder with the artifacts of an image classifier.
        model: the trained parameters, as little-endian float32.
        things: the name of each class, in the order of the logits.

    Raises:
        ManifestError: the folder has no artifacts of an image model.
        ArtifactIntegrityError: a file of the artifacts has changed.
        ModelExportError: the parameters or the things do not fit the artifacts, or the page is not built.
    """
    manifest = load_manifest(artifacts)
    classes = len(manifest.images.classes)
    size = manifest.files[TRAINABLE].size
    if len(things) != classes or len(model) != size:
        raise ModelExportError(
            f"the artifacts have {classes} things and {size} bytes of parameters, not {len(things)} and {len(model)}",
            hint="use the artifacts with which the model was trained",
        )
    # Artifacts can have files for several engines. The page uses ``STEP``, which needs only standard ONNX operators.
    if STEP not in manifest.engines:
        raise ModelExportError(f"the artifacts have no files for the engine {STEP}", hint="build them again")
    try:
        template = (PAGE / _TEMPLATE).read_bytes()
        runtime = (PAGE / _RUNTIME).read_bytes()
    except FileNotFoundError as error:
        raise ModelExportError(f"{error.filename} is missing", hint=missing_page_hint()) from None
    files = {role: (artifacts / file.path).read_bytes() for role, file in manifest.files_of(STEP).items()}
    files |= {"manifest": _public_manifest(manifest, things), TRAINABLE: model, "runtime": runtime}
    # Base64 has no character that could end the element, whatever the things are called.
    elements = (
        b'<script type="application/octet-stream" data-role="%b">%b</script>' % (role.encode(), base64.b64encode(file))
        for role, file in files.items()
    )
    return template.replace(_FILES_MARK, b"\n".join(elements), 1)


def _public_manifest(manifest: ArtifactManifest, things: Sequence[str]) -> bytes:
    """Return the manifest as JSON, with the things as classes. Omit its origin, which can name a user's folders."""
    changes = {
        "model": manifest.images.model_copy(update={"classes": tuple(things)}),
        # ``base`` describes the original model. Of that, the page needs only how photos are resized.
        "base": {RESIZING_KEY: describe_resizing(input_of(manifest).resizing)},
    }
    return manifest.model_copy(update=changes).model_dump_json(exclude={"build"}).encode()
