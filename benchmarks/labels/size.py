"""Measure the demo's time and memory on many photos: ``python -m benchmarks.labels.size CLONES``.

The photos are those of CIFAR-100, which the demo enlarges to the model's input. Each size starts with an empty cache of
fedbus. Memory is the proportional set size of all processes of the demo, without the pages of files, which the system
can drop. Further arguments go to ``fedbus demo``.

The passes through SigLIP 2 take most of the time. ``--small-encoder`` shows the rest: it is random and has one layer,
but SigLIP's input and features.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
from collections import Counter
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

import psutil
from huggingface_hub.constants import HF_HOME

from benchmarks.common import report
from benchmarks.labels.sets import SETS, folder_name, shuffled

ROOT = Path(__file__).parents[2]
TEST_SHARE = 0.36
"""Test photos for each training photo, which gives 7,200 for 20,000."""
_SAMPLE_S = 0.25


class Measured(NamedTuple):
    """The times of a command, and the peaks of its memory in bytes: that of all processes, and that of each."""

    seconds: float
    processor_s: float
    together: int
    by_process: Counter[str]


def lay_out(clone: Path, trained: int, tested: int, folder: Path) -> set[str]:
    """Link loose photos into ``train/``, and others into ``test/CLASS/``. Return the classes."""
    photos = list(shuffled(clone.glob("t*/*/*.png"), folder_name).items())
    if trained + tested > len(photos):
        raise SystemExit(f"{clone} has too few photos for {trained:,} and {tested:,}.")
    for number, (photo, name) in enumerate(photos[:tested]):
        (folder / "test" / name).mkdir(parents=True, exist_ok=True)
        (folder / "test" / name / f"{number}.png").symlink_to(photo)
    (folder / "train").mkdir()
    for number, (photo, _) in enumerate(photos[tested : tested + trained]):
        (folder / "train" / f"{number}.png").symlink_to(photo)
    return {name for _, name in photos}


def write_small_encoder(folder: Path, classes: set[str]) -> None:
    """Write a SigLIP that knows the words of the classes, and gives every photo some class."""
    # Imported here, because only this option needs torch.
    import torch
    from tokenizers import Tokenizer, models, pre_tokenizers
    from transformers import SiglipConfig, SiglipModel

    words = ["<pad>", "?", *sorted({word for name in classes for word in name.split()})]
    sizes: dict[str, Any] = {"hidden_size": 768, "num_hidden_layers": 1, "intermediate_size": 64}
    texts = {**sizes, "vocab_size": len(words), "bos_token_id": None, "eos_token_id": None}
    torch.manual_seed(0)
    model = SiglipModel(SiglipConfig(text_config=texts, vision_config={**sizes, "patch_size": 56}))
    with torch.no_grad():
        model.logit_scale.fill_(4.7)
        model.logit_bias.fill_(5)
    model.save_pretrained(folder)
    processor = {"image_processor_type": "SiglipImageProcessor", "size": {"height": 224, "width": 224}}
    (folder / "preprocessor_config.json").write_text(json.dumps(processor))
    tokenizer = Tokenizer(models.WordLevel({word: number for number, word in enumerate(words)}, unk_token="?"))
    tokenizer.pre_tokenizer = pre_tokenizers.Whitespace()
    tokenizer.save(str(folder / "tokenizer.json"))
    (folder / "tokenizer_config.json").write_text('{"pad_token": "<pad>"}')


def memory_of(process: psutil.Process) -> int:
    """Return a process's share of the memory that the system cannot drop, in bytes."""
    lines = Path(f"/proc/{process.pid}/smaps_rollup").read_text().splitlines()
    return 1024 * sum(int(line.split()[1]) for line in lines if line.startswith(("Pss_Anon:", "Pss_Shmem:")))


def name_of(process: psutil.Process) -> str:
    """Return the module or the program that a process runs, with its id."""
    words = process.cmdline()
    name = words[words.index("-m") + 1] if "-m" in words else process.name()
    return f"{name} ({process.pid})"


def measure(arguments: list[str], folder: Path) -> Measured:
    """Run ``fedbus demo`` in a folder that also has the cache."""
    places = {"XDG_CACHE_HOME": str(folder / "cache"), "HF_HOME": HF_HOME, "PYTHONPATH": str(ROOT)}
    command = [sys.executable, "-m", "fedbus", "demo", *arguments]
    together = 0
    by_process = Counter[str]()
    processor_s: dict[int, float] = {}
    began = time.monotonic()
    with subprocess.Popen(command, cwd=folder, env=os.environ | places) as demo:
        main_process = psutil.Process(demo.pid)
        while demo.poll() is None:
            now = Counter[str]()
            for process in (main_process, *main_process.children(recursive=True)):
                # It may have ended meanwhile.
                with suppress(OSError, psutil.Error):
                    now[name_of(process)] = memory_of(process)
                    times = process.cpu_times()
                    processor_s[process.pid] = times.user + times.system
            together = max(together, now.total())
            by_process |= now
            time.sleep(_SAMPLE_S)
    if demo.returncode:
        raise SystemExit(f"The demo ended with {demo.returncode}.")
    return Measured(time.monotonic() - began, sum(processor_s.values()), together, by_process)


def main() -> None:
    """Print the time and the memory for each size."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("clones", type=Path)
    parser.add_argument("--photos", type=int, nargs="+", default=[2_000, 20_000], help="numbers of training photos")
    parser.add_argument("--folder", type=Path, default=Path("/var/tmp"), help="a disk with 15 GB of free space")
    parser.add_argument("--small-encoder", action="store_true")
    arguments, for_demo = parser.parse_known_args()
    clone = SETS["cifar"].clone_in(arguments.clones)
    for trained in arguments.photos:
        tested = round(TEST_SHARE * trained)
        with tempfile.TemporaryDirectory(prefix="fedbus-bench-", dir=arguments.folder) as name:
            folder = Path(name)
            classes = lay_out(clone, trained, tested, folder / "photos")
            options = ["--data", "photos", "--classes", ",".join(sorted(classes)), *for_demo]
            if arguments.small_encoder:
                write_small_encoder(folder / "encoder", classes)
                options += ["--model", "encoder", "--labeller", "model:encoder"]
            measured = measure(options, folder)
        largest = measured.by_process.most_common(8)
        report(
            f"labels-size-{trained}",
            ours=measured.together / 1e9,
            reference=None,
            unit="GB",
            goal="below 2",
            test_photos=tested,
            seconds=measured.seconds,
            processor_s=measured.processor_s,
            processor_ms_for_a_photo=1_000 * measured.processor_s / (trained + tested),
            largest_processes_mb=", ".join(f"{process}: {peak / 1e6:.0f}" for process, peak in largest),
        )


if __name__ == "__main__":
    main()
