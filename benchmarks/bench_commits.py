"""Compare the time of a live round with that of an earlier commit: ``python -m benchmarks commits``.

Both commits take turns, each with its own benchmarks and with the installed packages. ``lr-mnist`` is the workload of
``benchmarks.peers``, and ``500-clients`` the largest size of ``scaling``. The median of the turns counts.
"""

from __future__ import annotations

import argparse
import json
import os
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

from benchmarks import needs
from benchmarks.common import report

ROOT = Path(__file__).parents[1]
_SCALING = """
import asyncio, benchmarks.bench_scaling as scaling
scaling.TASKS = 8_000
print(asyncio.run(scaling.cost(users=1000, clients=500)).wall_ms)
"""
"""It measures eight rounds, because three differ by a fifth from one call to the next."""


def unpack(commit: str, folder: Path) -> None:
    """Write the commit's files, and give them this checkout's built page, which no round uses."""
    archive = subprocess.run(["git", "archive", commit], cwd=ROOT, check=True, capture_output=True).stdout
    subprocess.run(["tar", "-x", "-C", str(folder)], input=archive, check=True)
    (folder / "browser_client/dist").symlink_to(ROOT / "browser_client/dist")


def python(checkout: Path, *arguments: str) -> str:
    """Run Python with the packages of a checkout, and return its output."""
    environment = os.environ | {"PYTHONPATH": str(checkout)}
    command = [sys.executable, *arguments]
    return subprocess.run(command, cwd=checkout, env=environment, check=True, stdout=subprocess.PIPE, text=True).stdout


def lr_mnist(checkout: Path) -> float:
    """Return the median seconds of the rounds after the first."""
    python(checkout, "-m", "benchmarks.peers", "--workloads", "lr-mnist", "--contestants", "fedbus", "--repeat", "1")
    (run,) = json.loads((checkout / "benchmarks/out/peers_lr-mnist.json").read_text())["runs"]["fedbus"]
    return float(statistics.median(run["seconds"][1:]))


def many_clients(checkout: Path) -> float:
    """Return the seconds of a round, which are as many as the milliseconds for each of its 1,000 users."""
    return float(python(checkout, "-c", _SCALING))


WORKLOADS = {"lr-mnist": lr_mnist, "500-clients": many_clients}


def main() -> None:
    """Measure each workload with both commits."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--against", default="c3590a83f", metavar="COMMIT", help="default: %(default)s")
    parser.add_argument("--workloads", nargs="+", choices=tuple(WORKLOADS), default=tuple(WORKLOADS))
    parser.add_argument("--turns", type=int, default=7, help="measurements of each commit; default: %(default)s")
    arguments = parser.parse_args()
    if "lr-mnist" in arguments.workloads:
        needs.fashion_mnist()
    with tempfile.TemporaryDirectory(prefix="fedbus-commit-") as folder:
        earlier = Path(folder)
        unpack(arguments.against, earlier)
        for name in arguments.workloads:
            seconds: dict[Path, list[float]] = {ROOT: [], earlier: []}
            for turn in range(1, arguments.turns + 1):
                for checkout, measured in seconds.items():
                    measured.append(WORKLOADS[name](checkout))
                print(f"{name} {turn}: {seconds[ROOT][-1]:.4f} s, earlier {seconds[earlier][-1]:.4f} s", flush=True)
            ours, reference = map(statistics.median, seconds.values())
            report(f"commits_{name}", ours=ours, reference=reference, unit="s per round", against=arguments.against)


if __name__ == "__main__":
    main()
