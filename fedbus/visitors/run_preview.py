"""Serve ``GET /runs/<run>/preview``: the kind of input that a run's model takes, and the size of its download.

The HTML element ``<fedbus-client>`` shows both on a website before it loads the model. The model's manifest has the
same facts, but it can be larger than everything else that the page loads until a visitor uses the element.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import Literal

from pydantic import Field
from starlette.requests import Request
from starlette.responses import JSONResponse, PlainTextResponse, Response

from fedbus.agents.gateway.driver.core_driver import CoreDriver
from fedbus.artifacts.manifest import STEP, STEP_ENCODER, STEP_HALF, STEP_VIT, TOKENIZER, TRAINABLE, ArtifactManifest
from fedbus.artifacts.model_specs import ImageSpec, VectorSpec
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.values import Frozen

# The files of the browser package: its own scripts, and the two builds of onnxruntime-web.
SCRIPTS = ("client.js", "client-views.js", "client-visitor.js", "client-run.js", "client-worker.js")
CPU_ENGINE = ("ort.wasm.min.mjs", "ort-wasm-simd-threaded.mjs", "ort-wasm-simd-threaded.wasm")
GPU_ENGINE = ("ort.webgpu.min.mjs", "ort-wasm-simd-threaded.asyncify.mjs", "ort-wasm-simd-threaded.asyncify.wasm")

Input = Literal["images", "texts", "vectors"]


class RunPreview(Frozen):
    """The response. Sizes include the model, the engine and the package's scripts, as this gateway sends them."""

    input: Input = Field(description="what the model takes")
    bytes: int = Field(description="download of a device without a GPU")
    gpu_bytes: int = Field(description="largest download of one with a GPU, which may find that its CPU is faster")


def preview_of(manifest: ArtifactManifest, dashboard: Path) -> RunPreview:
    """Return the preview of a model. ``dashboard`` is the folder with the package's files."""
    for_cpu = _sent_bytes(dashboard, (*SCRIPTS, *CPU_ENGINE))
    for_both = for_cpu + _sent_bytes(dashboard, GPU_ENGINE)
    # A model has a set of files for each engine. The largest that a device may choose counts.
    cpu_model = max(_model_bytes(manifest, files) for files in (STEP, STEP_VIT, STEP_ENCODER))
    gpu_model = max(cpu_model, _model_bytes(manifest, STEP_HALF))
    return RunPreview(input=_input_of(manifest), bytes=for_cpu + cpu_model, gpu_bytes=for_both + gpu_model)


def _input_of(manifest: ArtifactManifest) -> Input:
    if isinstance(manifest.model, ImageSpec):
        return "images"
    return "vectors" if isinstance(manifest.model, VectorSpec) else "texts"


def _model_bytes(manifest: ArtifactManifest, engine: str) -> int:
    """Return the size of an engine's files, the trainable weights and any tokenizer."""
    roles = {*manifest.engines.get(engine, ()), TRAINABLE, TOKENIZER}
    return sum(file.size for role, file in manifest.files.items() if role in roles)


def _sent_bytes(dashboard: Path, names: Iterable[str]) -> int:
    """Return the gzipped size of these files of the package. A file that was not built counts as 0."""
    compressed = (dashboard / f"{name}.gz" for name in names)
    return sum(path.stat().st_size for path in compressed if path.is_file())


class PreviewPath:
    """The endpoint. Every view of a page asks it, so it reads each manifest only once."""

    def __init__(self, driver: CoreDriver) -> None:
        self._driver = driver
        self._by_manifest: dict[str, RunPreview] = {}

    async def get(self, request: Request) -> Response:
        """Serve one request."""
        started = await self._driver.documents.start_of(request.path_params["run"])
        if started is None:
            return PlainTextResponse("there is no such run [run_unknown]\n", 404)
        digest = started.artifacts.sha256
        if digest not in self._by_manifest:
            try:
                manifest = ArtifactManifest.model_validate_json(await self._driver.bus.objects.get(started.artifacts))
            except FedbusError, ValueError:
                # The page then names no size. It gets the reason when it loads the model.
                return JSONResponse(None)
            self._by_manifest[digest] = preview_of(manifest, self._driver.settings.static_dir)
        return JSONResponse(self._by_manifest[digest].model_dump(mode="json"))
