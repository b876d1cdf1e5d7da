"""Pass photos through SigLIP 2 with transformers.js, in the setting that is fastest on this machine."""

from __future__ import annotations

import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray
from playwright.sync_api import Page

from benchmarks.common import OUT
from fedbus.agents.core.schemas.run_config import SIGLIP
from fedbus.agents.runtime.machine import available_cores

_BATCH = 4
_MOST_WORKERS = 4
"""Each has its own copy of the model."""


class Setting(NamedTuple):
    """Each worker decodes a batch of photos, and then passes it on this many threads."""

    dtype: str
    workers: int
    threads: int
    batch: int

    def __str__(self) -> str:
        """Describe it in a line."""
        return f"{self.dtype}, workers: {self.workers}, threads: {self.threads}, batch: {self.batch}"


class PeerRun(NamedTuple):
    """What a pass has taken, and its results."""

    seconds: float
    cpu_s: float
    share_of_decoding: float
    features: list[list[float]]


def stock_encoder() -> Path:
    """Return a folder with the image encoder as transformers.js expects it. Writing it the first time needs torch."""
    folder = OUT / "stock-siglip"
    exact = folder / "onnx" / "vision_model.onnx"
    quantized = exact.with_name("vision_model_quantized.onnx")
    if quantized.exists():
        return folder
    # Imported here, because they load slowly.
    import torch
    from huggingface_hub import hf_hub_download
    from onnxruntime.quantization import QuantType, quantize_dynamic
    from transformers import SiglipVisionModel

    exact.parent.mkdir(parents=True, exist_ok=True)
    for name in ("config.json", "preprocessor_config.json"):
        (folder / name).write_bytes(Path(hf_hub_download(SIGLIP, name)).read_bytes())
    model = SiglipVisionModel.from_pretrained(SIGLIP, attn_implementation="eager").eval()
    torch.onnx.export(
        model, (torch.zeros(2, 3, 224, 224),), exact, dynamo=False, opset_version=17, input_names=["pixel_values"],
        output_names=["last_hidden_state", "pooler_output"], dynamic_axes={"pixel_values": {0: "batch"}},
    )  # fmt: skip
    quantize_dynamic(exact, quantized, ["MatMul"], per_channel=True, weight_type=QuantType.QInt8)
    return folder


def on_photos(page: Page, photos: Sequence[Path], function: str, argument: object) -> Any:
    """Call a function of ``scenario/tab/photos.ts`` for these files."""
    page.locator("input").set_input_files(photos)
    return page.evaluate(f"async (argument) => (await photos()).{function}(argument)", argument)


def processes_of(page: Page) -> list[dict[str, Any]]:
    """Return the type, the id and the CPU time of each process of the page's browser."""
    assert page.context.browser is not None
    session = page.context.browser.new_browser_cdp_session()
    processes: list[dict[str, Any]] = session.send("SystemInfo.getProcessInfo")["processInfo"]
    return processes


def clocks(page: Page) -> NDArray[np.float64]:
    """Return the time and the browser's CPU time in seconds. Other work on the machine changes the second less."""
    return np.array([time.monotonic(), sum(process["cpuTime"] for process in processes_of(page))])


def run_peer(page: Page, photos: Sequence[Path], setting: Setting) -> PeerRun:
    """Pass the photos. The time begins once each worker has loaded the model and passed a first photo."""
    on_photos(page, photos, "openPeer", setting._asdict())
    began = clocks(page)
    result = page.evaluate("async (batch) => (await photos()).runPeer(batch)", setting.batch)
    seconds, cpu_s = (clocks(page) - began).tolist()
    return PeerRun(seconds, cpu_s, result["decodingShare"], result["features"])


def fastest_setting(page: Page, photos: Sequence[Path]) -> Setting:
    """Try the settings on a few photos, and print their times. Several workers overlap decoding with the model."""
    cores = available_cores()
    workers = min(cores, _MOST_WORKERS)
    tried = photos[: 2 * _BATCH * workers]

    def seconds_of(setting: Setting) -> float:
        run = run_peer(page, tried, setting)
        each, cpu = (1_000 * seconds / len(tried) for seconds in (run.seconds, run.cpu_s))
        print(f"transformers.js with {setting}: {each:.0f} ms for a photo, and {cpu:.0f} ms of CPU", flush=True)
        return run.seconds

    shares = sorted({(1, cores), (workers, cores // workers)})
    settings = [Setting("q8", *share, batch) for share in shares for batch in (1, _BATCH)]
    times = {setting: seconds_of(setting) for setting in settings}
    in_float32 = min(times, key=times.__getitem__)._replace(dtype="fp32")
    times[in_float32] = seconds_of(in_float32)
    return min(times, key=times.__getitem__)
