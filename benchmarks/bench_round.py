"""Compare a round of the demo with a plain PyTorch loop that does the same work without a server."""

from __future__ import annotations

import argparse
from statistics import median

from benchmarks.common import report
from benchmarks.runs import demo_report, torch_seconds

GOALS = {"native:2": "at most 0.8 times the loop's time", "browser:2": "at most 1.1 times the loop's time"}


def main() -> None:
    """Measure and report each type of client."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=4)
    rounds = parser.parse_args().rounds
    before = torch_seconds(rounds)
    for clients, goal in GOALS.items():
        # The loop only averages updates. With the demo's default strategy, models differ, and so does their work.
        demo = demo_report(clients, rounds=rounds, extra=("--strategy", "fedavg"))
        # The speed of a shared machine changes within a minute. So the reference is the mean of the loop's times before
        # and after the demo.
        after = torch_seconds(rounds)
        reference = (before + after) / 2
        before = after
        report(
            f"round_{clients.replace(':', '_')}",
            ours=median(row["seconds"] for row in demo["rounds"]),
            reference=reference,
            unit="seconds per round",
            goal=goal,
            rounds=rounds,
            base_accuracy=demo["base"]["accuracy"],
            final_accuracy=demo["final"]["accuracy"],
        )


if __name__ == "__main__":
    main()
