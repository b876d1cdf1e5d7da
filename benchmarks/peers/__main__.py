"""Compare fedbus with other frameworks on the same runs: ``make bench-peers ARGS="--workloads empty --repeat 2"``.

The frameworks alternate, so that other load on the machine affects all alike. The command exits with 1 when one of them
fails, or when their accuracies differ by more than the workload's tolerance. ``sites-400mb`` needs 13 GB of memory
and 15 GB of disk. Use a quiet machine: under heavy load, Flower's nodes start more and more processes.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict
from pathlib import Path

from rich.console import Console

import fedbus
from benchmarks import needs
from benchmarks.common import write
from benchmarks.peers import ours
from benchmarks.peers.environments import BUILD, python_of, usage_of
from benchmarks.peers.runner import Usage
from benchmarks.peers.sites import SITE_WORKLOADS, race_sites
from benchmarks.peers.table import OURS, SIMULATED, disagreement, ratios, result_of, table_of
from benchmarks.peers.task import Rounds
from benchmarks.peers.workloads import WORKLOADS, Workload, prepare

ROUNDS = "rounds.json"
RECORDING = "recording.jsonl.gz"
Command = Callable[[Workload, Path, Path], list[str]]
"""Returns the command that runs a workload. The paths are the workload's folder and an empty folder for the results."""


def _ours(workload: Workload, folder: Path, out: Path) -> list[str]:
    if workload.name == "default":
        return ours.demo(workload.settings, out)
    return [sys.executable, "-m", "benchmarks.peers.ours", str(folder), str(out / ROUNDS)]


def _simulated(workload: Workload, folder: Path, out: Path) -> list[str]:
    return [sys.executable, "-m", "benchmarks.peers.simulated", str(folder), str(out / ROUNDS)]


def _with_torch(workload: Workload, folder: Path, out: Path) -> list[str]:
    return [*_simulated(workload, folder, out), "torch"]


def _peer(name: str, module: str) -> Command:
    def command(workload: Workload, folder: Path, out: Path) -> list[str]:
        return [python_of(name), "-m", f"benchmarks.peers.{name}.{module}", str(folder), str(out / ROUNDS)]

    return command


CONTESTANTS: dict[str, Command] = {
    OURS: _ours,
    SIMULATED: _simulated,
    "simulate-torch": _with_torch,
    "flower": _peer("flower", "simulation"),
    "flower-deployed": _peer("flower", "deployment"),
    "pfl": _peer("pfl", "simulation"),
}


def run(command: Sequence[str], out: Path) -> tuple[Usage, Rounds]:
    """Run a command. Return its resource usage and the rounds that it wrote into the folder ``out``.

    Raises:
        RuntimeError: the command failed. The message contains the end of its output.
    """
    usage = usage_of(command, out)
    # `fedbus demo` writes a recording of its run. All other commands write their rounds.
    if (recording := out / RECORDING).exists():
        rounds = ours.rounds_of((event.time, event.data) for event in fedbus.load_recording(recording).events())
    else:
        rounds = Rounds.model_validate_json((out / ROUNDS).read_text())
    return usage, rounds


def race(workload: Workload, names: Sequence[str], repeat: int) -> list[str]:
    """Run a workload with each framework, print the table and write the JSON. Return the problems, one per line."""
    folder = BUILD / "tasks" / workload.name
    prepare(workload, folder)
    print(f"{workload.name}: {workload.about}", flush=True)
    runs: dict[str, list[tuple[Usage, Rounds]]] = {name: [] for name in names}
    problems = []
    for turn in range(1, repeat + 1):
        for name in list(runs):
            try:
                with tempfile.TemporaryDirectory(prefix="fedbus-bench-") as out:
                    usage, rounds = run(CONTESTANTS[name](workload, folder, Path(out)), Path(out))
            except RuntimeError as error:
                print(f"  {turn}/{repeat} {name}: {error}", file=sys.stderr, flush=True)
                problems.append(f"{workload.name}: {name} failed, and is left out")
                del runs[name]
                continue
            runs[name].append((usage, rounds))
            spent = f"{usage.wall_s:.1f} s, {usage.cpu_s:.1f} s of CPU, other load {usage.others_cores:.1f} cores"
            print(f"  {turn}/{repeat} {name}: {spent}", flush=True)
    if runs:
        problems += _report(workload, runs)
    return problems


def _report(workload: Workload, runs: Mapping[str, Sequence[tuple[Usage, Rounds]]]) -> list[str]:
    results = {name: result_of(own_runs) for name, own_runs in runs.items()}
    Console(width=120).print(table_of(workload.name, results))
    content = {
        "about": workload.about,
        "settings": workload.settings,
        "tolerance": workload.tolerance,
        "results": {name: asdict(result) for name, result in results.items()},
        "fedbus_over": ratios(results),
        "simulate_over": ratios(results, SIMULATED),
        "runs": {
            name: [{**asdict(usage), **rounds.model_dump()} for usage, rounds in own_runs]
            for name, own_runs in runs.items()
        },
    }
    write(f"peers_{workload.name}", content)
    differ = disagreement(results, workload.tolerance)
    return [f"{workload.name}: {differ}"] if differ else []


def main() -> None:
    """Parse the command line and run the workloads."""
    every = [*WORKLOADS, *SITE_WORKLOADS]
    parser = argparse.ArgumentParser(prog="make bench-peers", description=__doc__)
    parser.add_argument("--workloads", default=",".join(every), help="default: %(default)s")
    parser.add_argument("--contestants", default=",".join(CONTESTANTS), help="default: %(default)s")
    parser.add_argument("--repeat", type=int, default=3, help="runs of each framework per workload; default: 3")
    parser.add_argument("--rounds", type=int, help="number of rounds, at least 2; default: that of the workload")
    arguments = parser.parse_args()
    workloads = arguments.workloads.split(",")
    names = arguments.contestants.split(",")
    for unknown, known in ((set(workloads) - set(every), every), (set(names) - set(CONTESTANTS), CONTESTANTS)):
        if unknown:
            parser.error(f"unknown name: {', '.join(sorted(unknown))}; choose from {', '.join(known)}")
    if arguments.repeat < 1 or (arguments.rounds is not None and arguments.rounds < 2):
        parser.error("--repeat is at least 1, and --rounds at least 2")
    if any(WORKLOADS[name].make for name in workloads if name in WORKLOADS):
        needs.fashion_mnist()
    problems = []
    for name in workloads:
        if name in SITE_WORKLOADS:
            problems += race_sites(name, names, arguments.repeat, arguments.rounds)
        else:
            problems += race(WORKLOADS[name].lasting(arguments.rounds), names, arguments.repeat)
    if problems:
        sys.exit("\n".join(problems))


if __name__ == "__main__":
    main()
