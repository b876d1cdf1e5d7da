"""Time the main job of the last commit, or of several: ``python -m benchmarks.scenario.release --shop FOLDER``.

Each commit runs ``fedbus demo`` in one browser, on the same photos and with the same labeller. Its caches are empty,
except for the downloads from the Hugging Face hub. On two cores, a commit takes five minutes for the shop, and fifteen
for the example. Logs, reports and caches stay in ``benchmarks/out/release``.
"""

from __future__ import annotations

import argparse
import json
import os
import shutil
import subprocess
import sys
import time
from itertools import islice
from pathlib import Path

from huggingface_hub import snapshot_download
from huggingface_hub.constants import HF_HUB_CACHE
from rich.console import Console
from rich.table import Table

import fedbus
from benchmarks.common import OUT, write
from benchmarks.scenario import shop
from fedbus.agents.core.schemas.run_config import CONVNEXT
from fedbus.agents.labeller.convnext import NAMES_FROM
from fedbus.data.formats.part_names import TEST, TRAIN
from fedbus.preparing.models.pretrained import DEFAULT_MODEL
from fedbus.scenario.photos import example_photos

ROOT = Path(__file__).parents[2]
RESULTS = OUT / "release"
USERS = {"shop": 20, "example": 100}
"""The users of each case."""
PHOTOS_OF_A_USER = {TRAIN: 20, TEST: 5}


def checkout(commit: str, folder: Path) -> Path:
    """Write a commit into a folder, and build its page. It will use the Python packages of this environment."""
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    archive = subprocess.run(["git", "archive", commit], cwd=ROOT, check=True, capture_output=True)
    subprocess.run(["tar", "-x"], cwd=folder, input=archive.stdout, check=True)
    # Earlier commits import pi-heif. This environment has pillow-heif, with the same functions.
    (folder / "pi_heif.py").write_text("from pillow_heif import register_heif_opener\n")
    for command in (["ci"], ["run", "build"]):
        subprocess.run(["npm", *command, "--silent"], cwd=folder / "browser_client", check=True)
    return folder


def _download() -> None:
    """Download the models, so that no commit waits for the network."""
    snapshot_download(NAMES_FROM, allow_patterns=["*.json"])
    for model in (DEFAULT_MODEL, CONVNEXT):
        snapshot_download(model, allow_patterns=["*.json", "*.safetensors", "README.md"])


def shop_photos(dataset: Path, folder: Path) -> Path:
    """Copy as many of the shop's photos as ``make scenario`` would take, in a layout that every version reads."""
    shutil.rmtree(folder, ignore_errors=True)
    for part, count in PHOTOS_OF_A_USER.items():
        photos = shop.photos_of(dataset, part, shop.imagenet_class)
        for photo, name in islice(photos.items(), count * USERS["shop"]):
            (folder / part / name).mkdir(parents=True, exist_ok=True)
            shutil.copy(photo, folder / part / name)
    return folder


def measure(source: Path, photos: Path, users: int, folder: Path) -> dict[str, float]:
    """Run the main job of a checkout in a folder, which is emptied first. Return the seconds of its steps."""
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    environment = os.environ | {
        "PYTHONPATH": str(source),
        "PYTHONUNBUFFERED": "1",
        "XDG_CACHE_HOME": str(folder),
        "HF_HUB_CACHE": HF_HUB_CACHE,
    }
    job = ["--model", DEFAULT_MODEL, "--data", str(photos), "--labeller", f"model:{CONVNEXT}", "--users", str(users)]
    command = [sys.executable, "-P", "-m", "fedbus", "demo", *job, "--clients", "browser:1", "--out", "out"]
    started = time.time()
    _run_logged(command, folder, environment)
    whole_s = time.time() - started
    report = json.loads((folder / "out" / "report.json").read_text())
    first_event = next(fedbus.load_recording(folder / "out" / "recording.jsonl.gz").events())
    before_run_s = first_event.time.timestamp() - started
    later = [round_["seconds"] for round_ in report["rounds"][1:]]
    return {
        "model, datasets, held-out labels, start": before_run_s,
        "users' labels and round 1": report["wall_seconds"] - sum(later),
        "later rounds": sum(later),
        "recording, report, export": whole_s - before_run_s - report["wall_seconds"],
        "whole command": whole_s,
    }


def _run_logged(command: list[str], folder: Path, environment: dict[str, str]) -> None:
    """Run a command, and write each printed line with the seconds since the start into ``log.txt``."""
    started = time.monotonic()
    with (
        (folder / "log.txt").open("w", buffering=1) as log,
        subprocess.Popen(
            command, cwd=folder, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        ) as process,
    ):
        assert process.stdout is not None
        for line in process.stdout:
            seconds = time.monotonic() - started
            log.write(f"{seconds:6.1f} {line}")
    if process.returncode:
        sys.exit(f"The job failed: see {log.name}")


def main() -> None:
    """Print a table for each case."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--commits", nargs="+", default=["HEAD"], help="they must run with the installed packages")
    parser.add_argument("--cases", nargs="+", choices=USERS, default=list(USERS))
    parser.add_argument("--shop", type=Path, required=True, help=shop.HELP)
    arguments = parser.parse_args()
    _download()
    sources = [checkout(commit, RESULTS / f"commit{number}") for number, commit in enumerate(arguments.commits, 1)]
    results = {}
    for case in arguments.cases:
        photos = shop_photos(arguments.shop, RESULTS / "photos") if case == "shop" else example_photos()
        figures = []
        for source in sources:
            folder = RESULTS / f"{case}-{source.name}"
            print(f"{folder} ...", flush=True)
            figures.append(measure(source, photos, USERS[case], folder))
        results[case] = figures
        table = Table(f"{case}, seconds", *arguments.commits)
        for step in figures[0]:
            table.add_row(step, *(f"{seconds[step]:.1f}" for seconds in figures))
        Console().print(table)
        write("release", results)
    for source in sources:
        shutil.rmtree(source)


if __name__ == "__main__":
    main()
