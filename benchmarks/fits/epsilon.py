"""Let dp-accounting compute the ε of a site that spends its whole budget on a summary and on two studies.

Usage: ``python -m benchmarks.fits.epsilon``. It installs dp-accounting into an environment of its own.
"""

from __future__ import annotations

import argparse
import subprocess

from benchmarks.common import write
from benchmarks.peers.environments import environment, python_of
from fedbus.agents.core.privacy.row_budget import NOISE_DELTA, SUMMARY_SHARE, cost_of, deviation_for, epsilon_affordable
from fedbus.statistics.fits.noisy_schedule import SHARES


def costs_of(epsilon: float) -> list[float]:
    """Return the cost of each answer. Each study takes half of what the summary leaves."""
    costs = [SUMMARY_SHARE * cost_of(epsilon)]
    for shares, part in zip(SHARES.values(), (0.5, 1.0), strict=True):
        of_study = epsilon_affordable(part * (cost_of(epsilon) - sum(costs)))
        costs += [stage.share * cost_of(of_study) for stage in shares.stages]
    return costs


def main() -> None:
    """Print the result for each usual budget, and fail if one is exceeded."""
    argparse.ArgumentParser(description=__doc__).parse_args()
    results = {}
    for epsilon in (1.0, 3.0, 8.0):
        deviations = [str(deviation_for(cost)) for cost in costs_of(epsilon)]
        command = [python_of("accounting"), "-m", "benchmarks.peers.accounting.composed", str(NOISE_DELTA), *deviations]
        found = results[str(epsilon)] = float(subprocess.check_output(command, env=environment()))
        print(f"--epsilon {epsilon:g}: dp-accounting finds {found:.4f} for {len(deviations)} answers")
        if found > epsilon:
            raise SystemExit("that is more than the budget")
    write("epsilon", results)


if __name__ == "__main__":
    main()
