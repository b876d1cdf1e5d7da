"""Time one pass of ViT-base in Chromium, beside other libraries: ``python -m benchmarks.scenario.passes``.

``vit-wasm`` has fedbus's own kernels, and ``ort-wasm`` is the engine for other browsers and models. onnxruntime-web and
transformers.js get torch's export of the same model, in float32 or after onnxruntime's dynamic quantization (q8).
All take turns on the same photos, with and without the flag that the demo's Chromium has.

The processor's limit is the time for the multiplications of a pass at the rate that one core reaches on registers of
128 bits. The flag halves it on a processor with 256-bit units.

The native engine predicts the same photos, one at a time on one thread, as a client does.
For a short run, pass ``--contenders "fedbus vit-wasm"``.
"""

from __future__ import annotations

import argparse
import asyncio
import subprocess
import tempfile
import time
from pathlib import Path
from statistics import median

import numpy as np
import torch
from numpy.typing import NDArray
from onnxruntime.quantization import QuantType, quantize_dynamic
from PIL import Image
from playwright.sync_api import Page
from rich.console import Console
from rich.table import Table
from transformers import AutoImageProcessor, ViTConfig, ViTForImageClassification

from benchmarks.common import OUT, write
from benchmarks.scenario.pass_page import BATCH, TAB, install_libraries, sample_photos
from benchmarks.steps.browser import PROGRAMS, tab
from fedbus.agents.core.schemas.run_config import CONVNEXT, LabellingSpec
from fedbus.agents.labeller.providers import model_labeller
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.agents.runtime.engines import open_engine
from fedbus.agents.runtime.machine import available_cores
from fedbus.artifacts.manifest import artifact_paths, load_manifest
from fedbus.preparing.models.pretrained import DEFAULT_MODEL, build_pretrained
from fedbus.scenario.photos import example_photos

OURS = "fedbus vit-wasm"
CONTENDERS = (OURS, "fedbus ort-wasm", "onnxruntime-web q8", "onnxruntime-web fp32", "transformers.js q8")
_LIMIT = """async () => {
  const { exports } = (await WebAssembly.instantiateStreaming(fetch('cases/limit.wasm'))).instance;
  const time = (run, started = performance.now()) => (run(1e6), performance.now() - started);
  return ['integers', 'floats'].map((name) => Math.min(...Array.from({ length: 300 }, () => time(exports[name]))));
}"""
"""Returns the milliseconds for ten million instructions of each kind."""


def write_files(folder: Path, model: ViTForImageClassification, photos: list[Path]) -> NDArray[np.int64]:
    """Write what the page loads for fedbus. Return the classes that torch predicts for the photos in float32."""
    install_libraries()
    options = ["-O3", "--runtime", "stub", "--enable", "simd,relaxed-simd", "-o", str(folder / "limit.wasm")]
    subprocess.run([PROGRAMS / "asc", "limit.as.ts", *options], cwd=TAB, check=True)
    (folder / "artifacts").symlink_to(build_pretrained(DEFAULT_MODEL, report=print))
    (folder / "runtime").symlink_to(TAB / "node_modules" / "onnxruntime-web" / "dist")
    processor = AutoImageProcessor.from_pretrained(DEFAULT_MODEL)
    classes = []
    for batch in range(len(photos) // BATCH):
        images = [Image.open(path).convert("RGB") for path in photos[batch * BATCH :][:BATCH]]
        pixels = processor(images, return_tensors="pt").pixel_values
        pixels.numpy().tofile(folder / f"{batch}.f32")
        with torch.inference_mode():
            classes.append(model(pixels).logits.argmax(1).numpy())
    return np.concatenate(classes)


def stock_model(model: ViTForImageClassification) -> Path:
    """Return a folder with the model as transformers.js expects it. Write it if it is missing."""
    folder = OUT / "stock-vit"
    exact = folder / "onnx" / "model.onnx"
    quantized = folder / "onnx" / "model_quantized.onnx"
    if not quantized.exists():
        exact.parent.mkdir(parents=True, exist_ok=True)
        model.config.save_pretrained(folder)
        torch.onnx.export(
            model, (torch.zeros(2, 3, 224, 224),), exact, dynamo=False, opset_version=17,
            input_names=["pixel_values"], output_names=["logits"], dynamic_axes={"pixel_values": {0: "batch"}},
        )  # fmt: skip
        quantize_dynamic(exact, quantized, ["MatMul"], per_channel=True, weight_type=QuantType.QInt8)
    return folder


def predict(page: Page, contender: str, threads: int, batch: int) -> tuple[float, NDArray[np.int64]]:
    """Return the milliseconds for each photo of a batch, and the predicted classes."""
    library, variant = contender.split()
    command = {"library": library, "variant": variant, "threads": threads, "batch": batch}
    answer = page.evaluate("([name, command]) => window.send(name, command)", [contender, command])
    return answer["milliseconds"], np.reshape(answer["outputs"], (BATCH, -1)).argmax(1)


def predict_natively(folder: Path, batches: int) -> tuple[float, NDArray[np.int64]]:
    """Return the native engine's median milliseconds for a photo, and the predicted classes."""
    artifacts = (folder / "artifacts").resolve()
    manifest = load_manifest(artifacts)
    paths = artifact_paths(manifest, artifacts)
    engine = open_engine(manifest, paths)
    engine.begin(np.fromfile(paths["trainable"], "<f4"), None)
    seconds = []
    classes = []
    for batch in range(batches):
        pixels = np.fromfile(folder / f"{batch}.f32", np.float32)
        for photo in pixels.reshape(BATCH, 1, *manifest.model.input_shape):
            started = time.perf_counter()
            classes.append(engine.predict(engine.features(photo)).argmax(1))
            seconds.append(time.perf_counter() - started)
    return 1000 * median(seconds), np.concatenate(classes)


async def find_labelled(folder: Path, photos: list[Path]) -> NDArray[np.bool_]:
    """Return which photos the main job's labeller is sure of. The job predicts only these."""
    manifest = load_manifest((folder / "artifacts").resolve(), verify=False)
    size = (manifest.images.width, manifest.images.height)
    images = np.stack([np.asarray(Image.open(path).convert("RGB").resize(size)) for path in photos])
    labelling = LabellingSpec(provider="model", model=CONVNEXT)
    async with model_labeller(manifest.model.classes, labelling, LabellerSettings()) as labeller:
        return np.array([not answer.failure for answer in await labeller.raw_labels(images)])


def take_turns(page: Page, contenders: list[str], threads: int, turns: int) -> dict[str, float]:
    """Return each contender's median milliseconds for a photo. An additional first turn compiles the WebAssembly."""
    page.reload()
    times = [{name: predict(page, name, threads, turn)[0] for name in contenders} for turn in range(1 + turns)]
    return {name: median(turn[name] for turn in times[1:]) for name in contenders}


def limit_ms(page: Page, config: ViTConfig) -> float:
    """Return the processor's limit. The last layer needs only keys and values of all tokens."""
    width = config.hidden_size
    whole_layers = config.num_hidden_layers - 1
    tokens = 1 + (config.image_size // config.patch_size) ** 2
    integers = tokens * width * (whole_layers * (4 * width + 2 * config.intermediate_size) + 2 * width)
    floats = tokens * width * (whole_layers * 2 * tokens + config.num_channels * config.patch_size**2)
    integer_ms, float_ms = page.evaluate(_LIMIT)
    return float(integers / 16 * integer_ms + floats / 4 * float_ms) / 1e7


def main() -> None:
    """Print the times, and how often the own kernels and the native engine predict the same class as float32."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--photos", type=Path, help="folder of photos; default: those of make scenario")
    parser.add_argument("--compared", type=int, default=600, help="photos whose predictions are compared")
    parser.add_argument("--turns", type=int, default=3)
    parser.add_argument("--contenders", nargs="+", choices=CONTENDERS, default=list(CONTENDERS))
    arguments = parser.parse_args()
    count = max(arguments.compared, BATCH * (1 + arguments.turns))
    photos = sample_photos(arguments.photos or example_photos(), count)
    model = ViTForImageClassification.from_pretrained(DEFAULT_MODEL, attn_implementation="eager").eval()
    times = {}
    cores = available_cores()
    with tempfile.TemporaryDirectory(prefix="fedbus-bench-") as folder:
        expected = write_files(Path(folder), model, photos)
        batches = len(expected) // BATCH
        if not all(name.startswith("fedbus") for name in arguments.contenders):
            Path(folder, "stock").symlink_to(stock_model(model))
        for has_flag in (False, True):
            with tab(Path(folder), source=TAB, wide_vectors=has_flag) as page:
                for threads in sorted({1, cores}):
                    column = f"threads: {threads}{', flag' if has_flag else ''}"
                    print(f"{column} ...", flush=True)
                    times[column] = take_turns(page, arguments.contenders, threads, arguments.turns)
                if has_flag:
                    limit = limit_ms(page, model.config)
                    ours = [predict(page, OURS, cores, batch)[1] for batch in range(batches)]
        native_ms, native = predict_natively(Path(folder), batches)
        is_labelled = asyncio.run(find_labelled(Path(folder), photos[: len(expected)]))
    table = Table("ms a photo", *times)
    for name in arguments.contenders:
        table.add_row(name, *(f"{column[name]:.0f}" for column in times.values()))
    same = int((np.concatenate(ours) == expected).sum())
    Console().print(table)
    print(f"limit of one core without the flag: {limit:.0f} ms")
    if OURS in arguments.contenders:
        print(f"{OURS} takes {times['threads: 1'][OURS] / limit:.2f} times the limit")
    print(f"{OURS} predicts the same class as float32 for {same} of {len(expected)} photos")
    same_natively = int((native == expected).sum())
    print(f"the native engine does so for {same_natively}, and takes {native_ms:.0f} ms a photo on one thread")
    for name, classes in ((OURS, np.concatenate(ours)), ("the native engine", native)):
        agrees = (classes == expected)[is_labelled]
        print(f"of the {len(agrees)} photos that get a label, {name} does so for {agrees.sum()}")
    results = {"milliseconds": times, "limit": limit, "same": same, "photos": len(expected)}
    write("passes", results | {"native": {"milliseconds": native_ms, "same": same_natively}})


if __name__ == "__main__":
    main()
