"""Time a native pass beside OpenVINO's int8 from NNCF: ``python -m benchmarks.scenario.native --photos FOLDER``.

The peer gets transformers' model, which NNCF quantises with 24 further photos. All contenders take turns on each photo,
on one thread. Times are the processor's, so other programs hardly count.
"""

from __future__ import annotations

import argparse
import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from statistics import median
from typing import NamedTuple

import numpy as np
import torch
from rich.console import Console
from rich.table import Table
from transformers import SiglipVisionModel, ViTModel

from benchmarks.common import write
from benchmarks.peers.environments import PEERS, python_of
from benchmarks.scenario.pass_page import model_inputs, sample_photos
from fedbus.agents.core.schemas.run_config import SIGLIP
from fedbus.agents.runtime.engines import open_engine
from fedbus.artifacts.engines.runtimes import machine_runtime
from fedbus.artifacts.engines.sessions import Floats
from fedbus.artifacts.engines.step import Backbone, StepEngine
from fedbus.artifacts.manifest import artifact_paths, load_manifest
from fedbus.bus.process.usage_reports import without_openvino_reports
from fedbus.preparing.models.pretrained import DEFAULT_MODEL, build_pretrained
from fedbus.scenario.photos import example_photos

with without_openvino_reports():
    import openvino

PEER = "OpenVINO with NNCF"
CALIBRATION_PHOTOS = 24


class Result(NamedTuple):
    """A contender's seconds until its first features, milliseconds for a photo, and features' distance from float32."""

    start_s: float
    milliseconds: float
    ratio: float
    error: float


class StockEncoder(torch.nn.Module):
    """The layers of transformers' model that fedbus freezes."""

    def __init__(self, model: str) -> None:
        super().__init__()
        if model == SIGLIP:
            self.encoder = SiglipVisionModel.from_pretrained(model)
        else:
            self.encoder = ViTModel.from_pretrained(model, add_pooling_layer=False)

    def forward(self, pixels: torch.Tensor) -> torch.Tensor:
        """Return the features [n, width]."""
        outputs = self.encoder(pixels)
        features: torch.Tensor = outputs.pooler_output
        return outputs.last_hidden_state[:, 0] if features is None else features


def write_peer(model: str, calibration: Floats, folder: Path) -> Path:
    """Return the file of the peer's model."""
    exact, photos, result = (folder / name for name in ("exact.xml", "photos.npy", "int8.xml"))
    example = torch.from_numpy(calibration[:1])
    converted = openvino.convert_model(StockEncoder(model).eval(), example_input=example, input=list(example.shape))
    openvino.save_model(converted, exact, compress_to_fp16=False)
    np.save(photos, calibration)
    program = PEERS / "nncf" / "quantize.py"
    subprocess.run([python_of("nncf"), program, exact, photos, result], check=True, stdout=subprocess.DEVNULL)
    return result


def open_peer(file: Path) -> Backbone:
    """Compile the peer's model for one thread, with OpenVINO's other defaults."""
    compiled = openvino.Core().compile_model(file, "CPU", {"INFERENCE_NUM_THREADS": 1, "ENABLE_CPU_PINNING": False})
    return lambda inputs: compiled(inputs)[0]


def compare(model: str, photos: list[Path], turns: int, folder: Path) -> dict[str, Result]:
    """Return the result of each contender. The first photos calibrate the peer, and the others are measured."""
    artifacts = build_pretrained(model, ("first", "second"), report=print)
    manifest = load_manifest(artifacts, verify=False)
    files = artifact_paths(manifest, artifacts)
    calibration, inputs = np.split(model_inputs(photos, manifest.images), [CALIBRATION_PHOTOS])
    exact = StepEngine(manifest, files | {"prefix": files["exact_prefix"]}).features(inputs)
    peer = write_peer(model, calibration, folder)
    openers: dict[str, Callable[[], Backbone]] = {
        PEER: lambda: open_peer(peer),
        "fedbus": lambda: open_engine(manifest, files).features,
        "fedbus with onnxruntime": lambda: open_engine(manifest, files, with_runtime=False).features,
    }
    backbones = {}
    start_s = {}
    for name, opener in openers.items():
        started = time.process_time()
        backbones[name] = opener()
        backbones[name](inputs[:1])
        start_s[name] = time.process_time() - started
    seconds: dict[str, list[float]] = {name: [] for name in backbones}
    features = {name: np.empty_like(exact) for name in backbones}
    for index in list(range(len(inputs))) * turns:
        for name, backbone in backbones.items():
            started = time.process_time()
            features[name][index] = backbone(inputs[index, None])[0]
            seconds[name].append(time.process_time() - started)
    return {
        name: Result(
            start_s=start_s[name],
            milliseconds=1000 * median(seconds[name]),
            ratio=float(np.median(np.divide(seconds[name], seconds[PEER]))),
            error=float(np.linalg.norm(features[name] - exact) / np.linalg.norm(exact)),
        )
        for name in backbones
    }


def main() -> None:
    """Print each contender's time for a photo, its ratio to the peer's, its error, and the time of its start."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--photos", type=Path, help="folder of photos; default: those of make scenario")
    parser.add_argument("--models", nargs="+", choices=(DEFAULT_MODEL, SIGLIP), default=[DEFAULT_MODEL, SIGLIP])
    parser.add_argument("--count", type=int, default=48, help="photos that are measured")
    parser.add_argument("--turns", type=int, default=2)
    arguments = parser.parse_args()
    photos = sample_photos(arguments.photos or example_photos(), CALIBRATION_PHOTOS + arguments.count)
    table = Table("model", "contender", "ms a photo", "ratio", "error of the features", "start, s")
    results = []
    for model in arguments.models:
        print(f"{model} ...", flush=True)
        with tempfile.TemporaryDirectory(prefix="fedbus-bench-") as folder:
            compared = compare(model, photos, arguments.turns, Path(folder))
        for name, result in compared.items():
            start_s, milliseconds, ratio, error = result
            table.add_row(model, name, f"{milliseconds:.1f}", f"{ratio:.2f}", f"{error:.2%}", f"{start_s:.1f}")
            results.append({"model": model, "contender": name, **result._asdict()})
    Console().print(table)
    print(f"fedbus uses {machine_runtime() or 'onnxruntime'} on this machine")
    write("native", {"runtime": machine_runtime(), "passes": results})


if __name__ == "__main__":
    main()
