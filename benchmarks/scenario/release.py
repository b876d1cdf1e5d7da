"""Time the main job beside an earlier commit: ``python -m benchmarks.scenario.release``.

Each version runs what its ``make scenario`` runs after the setup, with empty caches: it makes its photos, builds the
model, labels, trains and reports. Only the downloads from Debian and the Hugging Face hub are kept. This takes about an
hour on two cores. Logs, reports and caches stay in ``benchmarks/out/release``.
"""

from __future__ import annotations

import argparse
import json
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path
from statistics import fmean

from huggingface_hub import snapshot_download
from huggingface_hub.constants import HF_HUB_CACHE
from rich.console import Console
from rich.table import Table

import fedbus
from benchmarks.common import OUT, write
from fedbus.agents.core.schemas.run_config import CONVNEXT, EXAMPLE_MODEL
from fedbus.agents.runtime.run_control.pretrained_artifacts import DEFAULT_MODEL
from fedbus.agents.tools.scenario.pictures import things

ROOT = Path(__file__).parents[2]
RESULTS = OUT / "release"
CASES = {
    "ten-users": ["--users", "10"],
    "native": ["--clients", "native:2"],
    "browser": ["--clients", "browser:1"],
}
"""The options of each measured command."""


def checkout(commit: str, folder: Path) -> Path:
    """Write a commit into a folder, and build its page. It will use the Python packages of this environment."""
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    archive = subprocess.run(["git", "archive", commit], cwd=ROOT, check=True, capture_output=True)
    subprocess.run(["tar", "-x"], cwd=folder, input=archive.stdout, check=True)
    for command in (["ci"], ["run", "build"]):
        subprocess.run(["npm", *command, "--silent"], cwd=folder / "browser_client", check=True)
    return folder


def _download() -> None:
    """Download pictures and models, so that neither version waits for the network."""
    things()
    for model in (DEFAULT_MODEL, EXAMPLE_MODEL, CONVNEXT):
        snapshot_download(model, allow_patterns=["*.json", "*.safetensors", "README.md"])


def measure(source: Path, options: list[str], folder: Path) -> dict[str, float]:
    """Run the main job of a checkout in a folder, which is emptied first. Return the seconds of its steps."""
    photos = source / OUT.relative_to(ROOT)
    for cache in (folder, photos):
        shutil.rmtree(cache, ignore_errors=True)
        cache.mkdir()
    (photos / "debian").symlink_to(OUT / "debian")
    environment = os.environ | {
        "PYTHONPATH": str(source),
        "PYTHONUNBUFFERED": "1",
        "XDG_CACHE_HOME": str(folder),
        "HF_HUB_CACHE": HF_HUB_CACHE,
    }
    command = [sys.executable, "-P", "-m", "benchmarks.scenario.run", *options, "--out", "out"]
    started = time.time()
    lines = _run_logged(command, folder, environment)
    whole_s = time.time() - started
    photos_s = next(seconds for seconds, line in lines if line.startswith("fedbus demo "))
    report = json.loads((folder / "out" / "report.json").read_text())
    first_event = next(fedbus.load_recording(folder / "out" / "recording.jsonl.gz").events())
    before_run_s = first_event.time.timestamp() - started
    later = [round_["seconds"] for round_ in report["rounds"][1:]]
    return {
        "making photos": photos_s,
        "model, datasets, held-out labels, start": before_run_s - photos_s,
        "users' labels and round 1": report["wall_seconds"] - sum(later),
        "a later round": fmean(later),
        "recording, report, export": whole_s - before_run_s - report["wall_seconds"],
        "whole command": whole_s,
    }


def _run_logged(command: list[str], folder: Path, environment: dict[str, str]) -> list[tuple[float, str]]:
    """Run a command. Return each printed line with the seconds since the start, and write both into ``log.txt``."""
    started = time.monotonic()
    lines = []
    with (
        (folder / "log.txt").open("w", buffering=1) as log,
        subprocess.Popen(
            command, cwd=folder, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        ) as process,
    ):
        assert process.stdout is not None
        for line in process.stdout:
            seconds = time.monotonic() - started
            lines.append((seconds, line))
            log.write(f"{seconds:6.1f} {line}")
    if process.returncode:
        sys.exit(f"The job failed: see {log.name}")
    return lines


def main() -> None:
    """Print a table for each case."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--commits", nargs=2, default=["HEAD", "09d6d0dc"], metavar=("NEW", "OLD"))
    parser.add_argument("--cases", nargs="+", choices=CASES, default=list(CASES))
    arguments = parser.parse_args()
    _download()
    new_commit, old_commit = arguments.commits
    sources = [checkout(new_commit, RESULTS / "new"), checkout(old_commit, RESULTS / "old")]
    results = {}
    for case in arguments.cases:
        figures = []
        for source in sources:
            folder = RESULTS / f"{case}-{source.name}"
            print(f"{folder} ...", flush=True)
            figures.append(measure(source, CASES[case], folder))
        results[case] = figures
        new, old = figures
        table = Table(f"{case}, seconds", new_commit, old_commit, "ratio")
        for step in new:
            table.add_row(step, f"{new[step]:.1f}", f"{old[step]:.1f}", f"{new[step] / old[step]:.2f}")
        Console().print(table)
        write("release", results)
    for source in sources:
        shutil.rmtree(source)


if __name__ == "__main__":
    main()
