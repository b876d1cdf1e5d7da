"""Write the artifacts of a linear head on SigLIP's image embedding, with the frozen layers in int8.

They have the same roles as those of `fedbus artifacts build --train head --backbone-dtype int8`.
"""

from __future__ import annotations

import math
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import numpy as np
import onnx
from onnx import TensorProto

from fedbus.artifacts.building.facts import engine_roles, optimizer_facts, package_versions
from fedbus.artifacts.building.folder import describe_file, path_of
from fedbus.artifacts.building.other_head import HEAD_ROLES, random_weights, write_head
from fedbus.artifacts.building.step.reduced_check import checked_error
from fedbus.artifacts.encoders.encoder import Encoder, Floats
from fedbus.artifacts.encoders.graph import encoder_graph, int8_prefix
from fedbus.artifacts.encoders.panels import describe_encoder, panel_tensors, role_of_panels
from fedbus.artifacts.encoders.siglip_layers import image_encoder
from fedbus.artifacts.engines.sessions import open_derived
from fedbus.artifacts.errors import ExportError
from fedbus.artifacts.graph_names import INPUTS, LABELS, LOGITS, LOSS, PIXELS
from fedbus.artifacts.graphs import replace_all
from fedbus.artifacts.manifest import (
    ENCODER_KEY,
    MAX_NAME_LENGTH,
    SIGLIP_CLASSIFIER,
    ArtifactFile,
    ArtifactManifest,
    BuildInfo,
    MemoryEstimate,
    ReducedPrefix,
    StepSpec,
    TrainableTensor,
)
from fedbus.artifacts.model_input import RESIZING_KEY, describe_resizing
from fedbus.artifacts.model_specs import ImageSpec
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.siglip.files import NeedsTorchError, SiglipFiles
from fedbus.artifacts.sources.hub import fetch_licence
from fedbus.artifacts.tensor_files import stored_tensors, write_tensors
from fedbus.data.errors import PreparationError
from fedbus.data.image_processors import FILE_NAME, ImageSteps, image_steps

_CLASSES = ("first", "second")
"""The classes of the head, until `write_other_head` replaces it."""
_OPTIONS = BuildOptions("head", backbone_dtype="int8")
_FLOAT_BYTES = 4

_Files = dict[str, ArtifactFile]


class SiglipBuild:
    """The image encoder of a SigLIP, ready to be written.

    Raises:
        NeedsTorchError: it lacks layers, or its image processor does not fit them.
        ExportError: fedbus cannot prepare images as the processor does.
    """

    def __init__(self, files: SiglipFiles) -> None:
        self._files = files
        self._encoder = image_encoder(files.weights, files.of_images)
        _, channels, patch_size, _ = self._encoder.patches.shape
        side = files.of_images.image_size
        self._shape = (channels, side, side)
        self._processor = files.settings(FILE_NAME)
        try:
            steps, size = image_steps(self._processor, {**files.config, "image_size": side}, channels)
        except PreparationError as error:
            raise ExportError(f"{files.source!r}: {error.message}", hint=error.hint) from None
        has_positions = (side // patch_size) ** 2 == len(self._encoder.positions)
        if steps.swaps_channels or size != (side, side) or not has_positions:
            raise NeedsTorchError(f"the images of {FILE_NAME} do not fit the layers of {files.source!r}")
        self._steps: ImageSteps = steps

    def write(self, folder: Path, command: str) -> ArtifactManifest:
        """Write the files, and return their manifest. Raises SelfCheckError if int8 changes the features too much."""
        encoder = self._encoder
        # An image has so many features that one measures their error well.
        image = np.random.default_rng(_OPTIONS.seed).standard_normal((1, *self._shape), np.float32)
        # numpy, onnxruntime and hashlib release the interpreter's lock. The int8 graph takes longest, so it is first.
        with ThreadPoolExecutor() as pool:
            in_int8 = pool.submit(_write_int8, folder, encoder, image)
            in_float32 = pool.submit(_write_float32, folder, encoder, image)
            for_browsers = pool.submit(_write_panels, folder, encoder)
            weights = random_weights(len(_CLASSES) * encoder.width, _OPTIONS.seed).reshape(len(_CLASSES), -1)
            write_head(folder, np.append(weights, np.zeros(len(_CLASSES))), weights.shape, half=True)
        int8_files, features = in_int8.result()
        exact_files, expected = in_float32.result()
        head_files = {role: describe_file(folder, role) for role in HEAD_ROLES}
        same = (features @ weights.T).argmax(1) == (expected @ weights.T).argmax(1)
        error = checked_error(expected, features, "int8")
        reduced = ReducedPrefix(stored="int8", features_error=error, same_predictions=float(same.mean()))
        return self._manifest(head_files | int8_files | for_browsers.result() | exact_files, reduced, command)

    def _manifest(self, files: _Files, reduced: ReducedPrefix, command: str) -> ArtifactManifest:
        width = self._encoder.width
        weights = TrainableTensor(name="classifier.weight", shape=(len(_CLASSES), width), offset=0)
        bias = TrainableTensor(name="classifier.bias", shape=(len(_CLASSES),), offset=weights.count)
        trained = weights.count + bias.count
        model = self._model(trained)
        origin = self._origin()
        return ArtifactManifest(
            version=1,
            name=f"{origin['name']} {_OPTIONS.mode}"[:MAX_NAME_LENGTH],
            mode=_OPTIONS.mode,
            model=model,
            inputs=(PIXELS, LABELS),
            outputs=(LOSS, LOGITS),
            label_smoothing=_OPTIONS.label_smoothing,
            optimizer=optimizer_facts(_OPTIONS),
            trainable=(weights, bias),
            trainable_count=trained,
            files=files,
            engines=engine_roles(files),
            step=StepSpec(features=(width,), outputs=(len(_CLASSES),), state=0, anchored=False, reduced=reduced),
            memory=self._memory(model.parameters_total, trained),
            base=origin,
            # Without a comparison with torch, there are no differences to record.
            build=BuildInfo(
                command=command,
                seed=_OPTIONS.seed,
                versions=package_versions(["numpy"]),
                max_gradient_error=0.0,
                max_logit_error=0.0,
            ),
        )

    def _model(self, trained: int) -> ImageSpec:
        stored = self._files.tensors.stored
        frozen = sum(math.prod(tensor.shape) for name, tensor in stored.items() if name.startswith("vision_model."))
        channels, side, _ = self._shape
        return ImageSpec(
            architecture=SIGLIP_CLASSIFIER,
            image_size=side,
            channels=channels,
            classes=_CLASSES,
            mean=self._steps.mean,
            std=self._steps.std,
            parameters_total=frozen + trained,
            licence=fetch_licence(self._files.source),
        )

    def _origin(self) -> dict[str, Any]:
        """Return the manifest's field `base`."""
        source = self._files.source
        origin = {
            "name": Path(source).name or source,
            "config": self._files.config,
            "source": source,
            "processor": self._processor,
            "fresh_head": True,
            RESIZING_KEY: describe_resizing(self._steps.resizing),
            ENCODER_KEY: describe_encoder(self._encoder) if role_of_panels(self._encoder) else {},
        }
        return {key: value for key, value in origin.items() if value}

    def _memory(self, parameters: int, trained: int) -> MemoryEstimate:
        """Return what `estimate_memory` finds in a traced model."""
        encoder = self._encoder
        tokens = len(encoder.positions)
        # The largest operator is the patches' convolution, GELU or the softmax, with its input and its result.
        convolution = math.prod(self._shape) + tokens * encoder.width
        peak = max(convolution, 2 * tokens * len(encoder.layers[0].up.bias), 2 * encoder.heads * tokens**2)
        return MemoryEstimate(
            parameters=_FLOAT_BYTES * (parameters + 3 * trained),
            forward_per_image=_FLOAT_BYTES * peak,
            step_per_image=_FLOAT_BYTES * (peak + encoder.width + len(_CLASSES)),
        )


def _write_int8(folder: Path, encoder: Encoder, images: Floats) -> tuple[_Files, Floats]:
    """Write the clients' backbone. Return its entry, and its features of the images."""
    prefix = int8_prefix(encoder, images.shape[1:])
    path_of(folder, "prefix").write_bytes(prefix)
    (features,) = open_derived(prefix, threads=1).run(None, {INPUTS: images})
    return {"prefix": describe_file(folder, "prefix")}, features


def _write_float32(folder: Path, encoder: Encoder, images: Floats) -> tuple[_Files, Floats]:
    """Write the backbone for exports. Return its entries, and its features of the images."""
    graph = encoder_graph(encoder, images.shape[1:])
    features = graph.run([images], threads=1)
    model, matrices = graph
    file = path_of(folder, "exact_weights")
    write_tensors(file, matrices)
    replace_all(model.graph.input, [value for value in model.graph.input if value.name not in matrices])
    for name, (_, shape, offset, length) in stored_tensors(file).items():
        tensor = model.graph.initializer.add(name=name, dims=shape, data_type=TensorProto.FLOAT)
        tensor.data_location = TensorProto.EXTERNAL
        for key, value in {"location": file.name, "offset": offset, "length": length}.items():
            tensor.external_data.add(key=key, value=str(value))
    onnx.save(model, path_of(folder, "exact_prefix"))
    return {role: describe_file(folder, role) for role in ("exact_prefix", "exact_weights")}, features


def _write_panels(folder: Path, encoder: Encoder) -> _Files:
    role = role_of_panels(encoder)
    if role is None:
        return {}
    write_tensors(path_of(folder, role), panel_tensors(encoder))
    return {role: describe_file(folder, role)}
