"""Time one pass of each tuned backbone, natively and in Chromium: ``python -m benchmarks.scenario.backbones``.

The backbones take turns on the same photos, on one thread. Times are the processor's, so other programs hardly count.
The page is that of ``passes.py``, with the flag that the demo's Chromium has.
"""

from __future__ import annotations

import argparse
import tempfile
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from statistics import median

import numpy as np
import psutil
from playwright.sync_api import Page
from rich.console import Console
from rich.table import Table

from benchmarks.common import write
from benchmarks.scenario.pass_page import BATCH, TAB, install_libraries, model_inputs, sample_photos
from benchmarks.steps.browser import tab
from fedbus.agents.core.schemas.run_config import SIGLIP
from fedbus.artifacts.engines.sessions import Floats
from fedbus.artifacts.engines.step import StepEngine
from fedbus.artifacts.manifest import STEP_VIT, artifact_paths, load_manifest
from fedbus.preparing.models.pretrained import DEFAULT_MODEL, build_pretrained
from fedbus.scenario.photos import example_photos

MODELS = (DEFAULT_MODEL, "facebook/dinov2-small", SIGLIP)
Compute = Callable[[], Floats]
"""Computes the features of the photos, [BATCH, features]."""


def write_case(folder: Path, model: str, photos: list[Path]) -> None:
    """Write what the page loads for a model: its artifacts, and one batch of inputs."""
    artifacts = build_pretrained(model, ("first", "second"), report=print)
    spec = load_manifest(artifacts, verify=False).images
    folder.mkdir()
    (folder / "artifacts").symlink_to(artifacts)
    model_inputs(photos, spec).tofile(folder / "0.f32")


def natively(folder: Path, role: str) -> Compute:
    """Open the frozen layers in the file with this role. They take one photo at a time, as in a client."""
    artifacts = (folder / "artifacts").resolve()
    manifest = load_manifest(artifacts, verify=False)
    paths = artifact_paths(manifest, artifacts)
    engine = StepEngine(manifest, paths | {"prefix": paths[role]})
    if role == "prefix":
        engine.use_fastest_runtime()
    photos = np.fromfile(folder / "0.f32", np.float32).reshape(BATCH, 1, *manifest.model.input_shape)
    return lambda: np.concatenate([engine.features(photo) for photo in photos])


def in_tab(page: Page, folder: Path, engine: str) -> Floats:
    """Return the features from an engine of the page. Each model and engine has a worker of its own."""
    command = {"library": "features", "variant": engine, "threads": 1, "batch": 0, "folder": f"{folder.name}/"}
    answer = page.evaluate("([name, command]) => window.send(name, command)", [f"{folder.name} {engine}", command])
    return np.array(answer["outputs"], np.float32).reshape(BATCH, -1)


def contenders_of(page: Page, folder: Path) -> dict[str, Compute]:
    """Return the ways to compute a model's features, by name. The first is exact."""
    is_plain_vit = STEP_VIT in load_manifest(folder / "artifacts", verify=False).engines
    return {
        "native, float32": natively(folder, "exact_prefix"),
        "native": natively(folder, "prefix"),
        "tab, own kernels": partial(in_tab, page, folder, "vit-wasm" if is_plain_vit else "encoder-wasm"),
        "tab, ort-wasm": partial(in_tab, page, folder, "ort-wasm"),
    }


def processor_seconds() -> float:
    """Return the time that this process and the browser have computed."""
    seconds = time.process_time()
    for child in psutil.Process().children(recursive=True):
        with suppress(psutil.NoSuchProcess):
            times = child.cpu_times()
            seconds += times.user + times.system
    return seconds


def milliseconds_of(compute: Compute) -> float:
    """Return the time for one photo."""
    started = processor_seconds()
    compute()
    return 1000 * (processor_seconds() - started) / BATCH


def main() -> None:
    """Print the time for a photo, its ratio to the first model's, and how far the features are from float32."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--photos", type=Path, help="folder of photos; default: those of make scenario")
    parser.add_argument("--models", nargs="+", default=list(MODELS))
    parser.add_argument("--turns", type=int, default=3)
    arguments = parser.parse_args()
    photos = sample_photos(arguments.photos or example_photos(), BATCH)
    install_libraries()
    with tempfile.TemporaryDirectory(prefix="fedbus-bench-") as cases:
        folders = {model: Path(cases, str(number)) for number, model in enumerate(arguments.models)}
        for model, folder in folders.items():
            write_case(folder, model, photos)
        with tab(Path(cases), source=TAB, wide_vectors=True) as page:
            contenders = {model: contenders_of(page, folder) for model, folder in folders.items()}
            pairs = [(model, name) for model, ways in contenders.items() for name in ways]
            # This first turn also loads the models and compiles the WebAssembly.
            features = {(model, name): contenders[model][name]() for model, name in pairs}
            turns = []
            for turn in range(arguments.turns):
                print(f"turn {1 + turn} of {arguments.turns} ...", flush=True)
                turns.append({(model, name): milliseconds_of(contenders[model][name]) for model, name in pairs})
    times = {pair: median(turn[pair] for turn in turns) for pair in pairs}
    first_model, exact_name = pairs[0]
    table = Table("model", "engine", "ms a photo", f"ratio to {first_model}", "error of the features")
    results = []
    for model, name in pairs:
        exact = features[model, exact_name]
        error = float(np.linalg.norm(features[model, name] - exact) / np.linalg.norm(exact))
        ratio = times[model, name] / times[first_model, name]
        table.add_row(model, name, f"{times[model, name]:.0f}", f"{ratio:.2f}", f"{error:.1%}")
        results.append({"model": model, "engine": name, "milliseconds": times[model, name], "error": error})
    Console().print(table)
    write("backbones", {"passes": results})


if __name__ == "__main__":
    main()
