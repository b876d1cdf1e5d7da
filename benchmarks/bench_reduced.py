"""Compare frozen backbones in float16 and int8 with float32: download size, speed and predictions.

`python -m benchmarks.bench_reduced` measures the default model on held-out images. With `--large` it also measures a
ViT-base with random weights on random images. The native engine runs all formats in turn, and the best time of each
counts.

`--tabs FOLDER FILE ...` measures only Chromium: one tab with two threads, and two tabs with one thread each, which run
the frozen layers of the artifacts in FOLDER. Each FILE is another version of these layers to compare.
"""

from __future__ import annotations

import argparse
import itertools
import json
import tempfile
import time
from pathlib import Path

import numpy as np
from numpy.typing import NDArray
from playwright.sync_api import Page
from rich.console import Console
from rich.table import Table

from benchmarks.bench_split import vit_base_artifacts
from benchmarks.common import OUT, report, write
from benchmarks.steps.browser import tab
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.artifacts.engines.step import StepEngine
from fedbus.artifacts.manifest import MANIFEST_NAME, STEP, ArtifactManifest, artifact_paths, load_manifest
from fedbus.data.dataset import load_dataset

ROOT = Path(__file__).parents[1]
TURNS, TIMED = 5, 8
"""Number of timed forward passes for each format, and images in each pass of the native engine."""
TABS = {"1 tab, 2 threads": ("first:2",), "2 tabs, 1 thread each": ("second:1", "third:1")}
"""The workers that compute at the same time, each with its number of threads after the colon."""
BATCHES = (1, 2, 5)
TAB_MS = 1_000
"""Least milliseconds of each measurement in Chromium."""


def default_artifacts(mode: str) -> Path:
    """Return the folder with artifacts of the default model. Build them if they do not exist.

    ``mode`` selects the trained layers: ``head``, or ``last-1`` for the head and the last block. The others are frozen.
    """
    directory = OUT / f"default-{mode}"
    if not (directory / MANIFEST_NAME).exists():
        from fedbus.artifacts.building.build import build_artifacts
        from fedbus.artifacts.options import BuildOptions
        from fedbus.artifacts.sources.image_classifier import load_base

        base = load_base(str(ROOT / "artifacts" / "default" / "base"))
        build_artifacts(base, BuildOptions(mode, engines=(STEP,)), directory, command="python -m benchmarks")
    return directory


def measure(name: str, directory: Path, inputs: NDArray[np.float32], threads: int) -> None:
    """Convert the backbone of float32 artifacts to float16 and int8, and report size, speed and differences."""
    # Imported here, because it needs the packages for building artifacts.
    from fedbus.artifacts.quantize import write_quantized

    manifest = load_manifest(directory)
    paths = artifact_paths(manifest, directory)
    # The engine opens the file `prefix` as the frozen backbone. In float32, the backbone's values are in `weights`.
    exact = {role: paths[role] for role in manifest.engines[STEP]}
    files = {"float32": exact}
    engines = {}
    for precision in ("float16", "int8"):
        reduced = OUT / f"{name}-{precision}.onnx"
        write_quantized(paths["prefix"], reduced, precision)
        files[precision] = exact | {"prefix": reduced}
    for precision, engine_files in files.items():
        engines[precision] = StepEngine(manifest, engine_files, threads=threads)
        engines[precision].begin(np.fromfile(paths["trainable"], "<f4"), None)
    seconds = dict.fromkeys(engines, np.inf)
    for _ in range(TURNS):
        for precision, engine in engines.items():
            started = time.perf_counter()
            engine.features(inputs[:TIMED])
            seconds[precision] = min(seconds[precision], time.perf_counter() - started)
    features = {precision: engine.features(inputs) for precision, engine in engines.items()}
    predictions = {precision: engine.predict(features[precision]).argmax(-1) for precision, engine in engines.items()}
    for precision in ("float16", "int8"):
        difference = np.linalg.norm(features[precision] - features["float32"]) / np.linalg.norm(features["float32"])
        report(
            f"reduced_{name}_{precision}",
            ours=1000 * seconds[precision] / TIMED,
            reference=1000 * seconds["float32"] / TIMED,
            unit=f"ms per image in the backbone ({precision} / float32)",
            download=files[precision]["prefix"].stat().st_size,
            download_float32=paths["prefix"].stat().st_size + paths["weights"].stat().st_size,
            features_error=float(difference),
            same_predictions=float((predictions[precision] == predictions["float32"]).mean()),
            pictures=len(inputs),
            threads=threads,
        )


def measure_tabs(artifacts: Path, others: list[Path]) -> None:
    """Print the time per image in Chromium, for each version of the frozen layers and each batch size.

    CPU time hardly depends on other programs on this machine. With two idle cores, two tabs take half of it per image.
    """
    manifest = load_manifest(artifacts)
    versions = [artifact_paths(manifest, artifacts)["prefix"], *others]
    title = "fastest ms per image, and ms of CPU time"
    table = Table("frozen layers", "images at once", *TABS, title=title)
    results: dict[str, tuple[float, float]] = {}
    with tempfile.TemporaryDirectory(prefix="fedbus-bench-") as folder, tab(Path(folder)) as page:
        for batch in BATCHES:
            for path in versions:
                write_case(Path(folder) / f"{path.stem}-{batch}", manifest, artifacts, path, batch)
            # A new page ends the workers of the previous batch size, and frees their memory.
            page.reload()
            times = {(path.stem, tabs): (np.inf, np.inf) for path in versions for tabs in TABS}
            for turn in range(TURNS + 1):
                for path, (tabs, workers) in itertools.product(versions, TABS.items()):
                    if turn == 0:
                        _send(page, path, workers, {"do": "open", "folder": f"cases/{path.stem}-{batch}"})
                    cpu_before = _cpu_s(page)
                    runs = _send(page, path, workers, {"do": "turn", "milliseconds": TAB_MS})
                    # Each worker repeats the batch on its own.
                    wall = 1 / sum(batch * len(repeated) / sum(repeated) for repeated in runs)
                    cpu = 1000 * (_cpu_s(page) - cpu_before) / (batch * sum(map(len, runs)))
                    # The first turn compiles WebAssembly.
                    if turn > 0:
                        best = times[path.stem, tabs]
                        times[path.stem, tabs] = min(best[0], wall), min(best[1], cpu)
            for path in versions:
                table.add_row(
                    path.stem, str(batch), *("{:.0f}, {:.0f}".format(*times[path.stem, tabs]) for tabs in TABS)
                )
            results |= {f"{version}, {batch} at once, {tabs}": value for (version, tabs), value in times.items()}
    Console().print(table)
    write("reduced_tabs", results)


def _cpu_s(page: Page) -> float:
    """Return the CPU time in seconds that the browser's pages have used."""
    browser = page.context.browser
    assert browser is not None
    session = browser.new_browser_cdp_session()
    processes = session.send("SystemInfo.getProcessInfo")["processInfo"]
    session.detach()
    return float(sum(process["cpuTime"] for process in processes if process["type"] == "renderer"))


def write_case(folder: Path, manifest: ArtifactManifest, artifacts: Path, prefix: Path, batch: int) -> None:
    """Write the files with which the page of `benchmarks.steps` predicts `batch` random images and does not train."""
    folder.mkdir()
    paths = artifact_paths(manifest, artifacts) | {"prefix": prefix}
    for role in manifest.engines[STEP]:
        (folder / manifest.files[role].path).symlink_to(paths[role].absolute())
    (folder / MANIFEST_NAME).symlink_to((artifacts / MANIFEST_NAME).absolute())
    (folder / "model.json").write_text("{}")
    settings = {"labels": [], "count": 0, "steps": 0, "imageCount": batch, "rate": 0.01, "checkedSteps": 0}
    (folder / "work.json").write_text(json.dumps(settings))
    images = np.random.default_rng(0).standard_normal((batch, *manifest.model.input_shape), dtype=np.float32)
    images.tofile(folder / "images.f32")
    (folder / "inputs.f32").touch()
    for name in ("base", "expected"):
        (folder / f"{name}.f32").symlink_to(paths["trainable"].absolute())


def _send(page: Page, path: Path, workers: tuple[str, ...], command: dict[str, object]) -> list[list[float]]:
    """Send a command to several workers at the same time, and return their answers."""
    commands = [
        (f"{path.stem}-{worker}", {**command, "engine": "ort-wasm", "threads": int(worker.partition(":")[2])})
        for worker in workers
    ]
    answers: list[list[float]] = page.evaluate("all => Promise.all(all.map(one => window.send(...one)))", commands)
    return answers


def main() -> None:
    """Measure the default model and with --large a ViT-base, or with --tabs other artifacts in Chromium."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--large", action="store_true", help="also measure a ViT-base")
    parser.add_argument("--threads", type=int, default=1)
    parser.add_argument("--tabs", type=Path, nargs="+", metavar=("FOLDER", "FILE"), help="measure only Chromium")
    arguments = parser.parse_args()
    if arguments.tabs:
        measure_tabs(arguments.tabs[0], arguments.tabs[1:])
        return
    images = load_dataset(ROOT / "data" / "fashion_mnist" / "held_out").images
    for mode in ("head", "last-1"):
        directory = default_artifacts(mode)
        manifest = load_manifest(directory)
        inputs = open_task_type(manifest.kind, manifest.model).inputs(images)
        measure(f"default-{mode}", directory, inputs, arguments.threads)
    if arguments.large:
        directory = vit_base_artifacts("head")
        shape = load_manifest(directory).model.input_shape
        random = np.random.default_rng(0).standard_normal((TIMED, *shape), dtype=np.float32)
        measure("vit-base-head", directory, random, arguments.threads)


if __name__ == "__main__":
    main()
