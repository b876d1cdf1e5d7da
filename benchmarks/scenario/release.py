"""Time the main job beside an earlier commit: ``python -m benchmarks.scenario.release``.

Each version runs the same ``fedbus demo`` with an empty cache, in a browser and natively. Only the downloads from the
Hugging Face hub are kept. At full size, this takes more than two hours on two cores. Logs stay in ``benchmarks/out``.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from statistics import fmean

from huggingface_hub.constants import HF_HUB_CACHE
from rich.console import Console
from rich.table import Table

from benchmarks.common import OUT, write
from benchmarks.scenario.photos import example_photos
from benchmarks.scenario.run import PER_USER, demo_arguments

ROOT = Path(__file__).parents[2]


def checkout(commit: str, folder: Path) -> Path:
    """Write a commit into a folder, and build its page. It will use the Python packages of this environment."""
    folder.mkdir()
    archive = subprocess.run(["git", "archive", commit], cwd=ROOT, check=True, capture_output=True)
    subprocess.run(["tar", "-x"], cwd=folder, input=archive.stdout, check=True)
    for command in (["ci"], ["run", "build"]):
        subprocess.run(["npm", *command, "--silent"], cwd=folder / "browser_client", check=True)
    return folder


def measure(source: Path, arguments: list[str], log: Path) -> dict[str, float]:
    """Run the demo of a checkout, and return its figures."""
    with tempfile.TemporaryDirectory(prefix="fedbus-bench-") as folder, log.open("w") as output:
        environment = os.environ | {"PYTHONPATH": str(source), "XDG_CACHE_HOME": folder, "HF_HUB_CACHE": HF_HUB_CACHE}
        command = [sys.executable, "-P", "-m", "fedbus", *arguments, "--out", "out"]
        started = time.monotonic()
        subprocess.run(command, cwd=folder, env=environment, stdout=output, stderr=output, check=True)
        seconds = time.monotonic() - started
        report = json.loads(Path(folder, "out", "report.json").read_text())
    first, *later = report["rounds"]
    return {
        "first round without labelling, s": first["seconds"] - report["time"]["labelling"],
        "a later round, s": fmean(round_["seconds"] for round_ in later),
        "whole command, s": seconds,
        "an update, kB": 1000 * first["megabytes_up"] / first["updates_accepted"],
        "own photos before the last round, %": 100 * later[-2]["own_accuracy"],
        "held-out photos, %": 100 * report["final"]["accuracy"],
    }


def main() -> None:
    """Print a table for each kind of client."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--commits", nargs=2, default=["HEAD", "c6f98618"], metavar=("NEW", "OLD"))
    parser.add_argument("--clients", nargs="+", default=["browser:1", "native:2"])
    parser.add_argument("--users", type=int, default=100)
    arguments = parser.parse_args()
    demo = demo_arguments(example_photos(PER_USER * arguments.users), arguments.users)
    results = {}
    with tempfile.TemporaryDirectory(prefix="fedbus-bench-") as folder:
        sources = [
            checkout(commit, Path(folder, name)) for commit, name in zip(arguments.commits, ("new", "old"), strict=True)
        ]
        for clients in arguments.clients:
            figures = []
            for source in sources:
                log = OUT / f"release-{clients.partition(':')[0]}-{source.name}.log"
                print(f"{log} ...", flush=True)
                figures.append(measure(source, [*demo, "--clients", clients], log))
            new, old = results[clients] = figures
            table = Table(clients, *arguments.commits, "ratio")
            for name in new:
                table.add_row(name, f"{new[name]:.1f}", f"{old[name]:.1f}", f"{new[name] / old[name]:.2f}")
            Console().print(table)
            write("release", results)


if __name__ == "__main__":
    main()
