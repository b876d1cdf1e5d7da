"""Measure a large site from ``fedbus site join`` to the result of ``--model linear``, beside pandas and statsmodels.

Usage: ``python -m benchmarks.fits.large_site``. Both figures are those of one whole process, with its imports: its
processor time, and its peak resident memory. The site sends its summary, and then takes part in one run.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import json
import os
import re
import subprocess
import sys
import tempfile
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from typing import NamedTuple

import numpy as np
import pandas as pd

from benchmarks.common import report
from benchmarks.heart import FEDBUS, fedbus, start
from benchmarks.peers.environments import environment, python_of

FILE = "large.csv"
PLAN = "plan.toml"
LABEL = "ill"
ID = "patient_id"
MISSING_SHARE = 0.01
CATEGORIES = {
    "sex": ("female", "male"),
    "ward": ("cardiology", "geriatrics", "neurology", "oncology", "surgery"),
    "stage": ("I", "II", "III", "IV"),
    "admission": ("elective", "emergency", "transfer"),
}
REFERENCE = f"""
import json, pandas as pd, statsmodels.api as sm
rows = pd.read_csv("{FILE}").drop(columns="{ID}").dropna()
labels = rows.pop("{LABEL}")
inputs = pd.get_dummies(rows, prefix_sep="=", drop_first=True, dtype=float)
del rows
fitted = sm.Logit(labels, sm.add_constant(inputs)).fit(disp=False)
print(json.dumps([fitted.params["lab0"], fitted.bse["lab0"]]))
"""


class Cost(NamedTuple):
    """What a process has used."""

    cpu_s: float
    peak_mib: float


def write_table(rows: int, digits: int | None) -> None:
    """Write 30 columns: an id, 14 of decimals, 5 of whole numbers, 4 of categories, 5 of yes or no, and the label."""
    random = np.random.default_rng(0)
    table = pd.DataFrame({ID: [f"P{number:07}" for number in random.permutation(rows)]})
    odds = random.logistic(-1, 1, rows)
    for index in range(14):
        scores = random.normal(0, 1, rows)
        odds += random.normal(0, 0.2) * scores
        values = 10.0 ** (index % 3) * (5 + scores)
        table[f"lab{index}"] = values if digits is None else values.round(digits - index % 3)
    for name, low, high in ("age", 18, 96), ("pulse", 45, 140), ("stay", 1, 30), ("visits", 0, 8), ("cost", 90, 90_000):
        table[name] = pd.array(random.integers(low, high, rows), "Int64")
    for name, words in CATEGORIES.items():
        table[name] = random.choice(words, rows)
    for name in ("smoker", "diabetes", "statin", "surgery", "relapse"):
        table[name] = random.choice(("no", "yes"), rows, p=(0.7, 0.3))
    for name in ("lab1", "lab2", "lab3", "pulse", "stage", "smoker"):
        table[name] = table[name].mask(random.random(rows) < MISSING_SHARE)
    table[LABEL] = (odds > 0).astype(int)
    table.to_csv(FILE, index=False)


def cost_of(process: subprocess.Popen[str]) -> Cost:
    """Wait for the end of a process."""
    _, status, usage = os.wait4(process.pid, 0)
    process.returncode = os.waitstatus_to_exitcode(status)
    if process.returncode:
        sys.exit(f"{process.args!r} has failed")
    return Cost(usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024)


async def model_options(*, is_plan: bool) -> str:
    """Write the plan or the schema of the regression, and return the options that name it."""
    if not is_plan:
        await fedbus(f"site schema --label {LABEL}")
        return "--like schema.json --model linear"
    write_plan()
    return f"--plan {PLAN}"


def write_plan() -> None:
    """Write a plan with one logistic regression on all columns."""
    inputs = pd.read_csv(FILE, nrows=0).columns.drop([ID, LABEL])
    Path(PLAN).write_text(f'[models.all]\nformula = "{LABEL} ~ {" + ".join(inputs)}"\nfamily = "binomial"\n')


async def site_cost(*, is_plan: bool) -> Cost:
    """Run the study with real commands, and write its report."""
    async with contextlib.AsyncExitStack() as stack:
        start(stack, "up", "Start a run", *FEDBUS, "up", "--port", "0", "--nats-port", "0")
        ((url, token),) = re.findall(r"join (\S+) --token (\S+)", await fedbus("site invite large"))
        words = f"site join {url} --token {token} --data {FILE} --no-ask --run study -o large"
        site = stack.enter_context(subprocess.Popen([*FEDBUS, *words.split()], stderr=subprocess.PIPE, text=True))  # noqa: ASYNC220
        stack.callback(site.terminate)
        if not any("is connected" in line for line in site.stderr or ()):
            sys.exit("the site has failed")
        await fedbus(f"run start --name study --sites all {await model_options(is_plan=is_plan)} --start-round")
        print(*site.stderr or (), sep="", end="")
        cost = cost_of(site)
        await fedbus("report study -o report")
        return cost


def main() -> None:
    """Measure both in a temporary folder."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=1_000_000)
    parser.add_argument("--all-digits", action="store_true", help="write decimals with 17 digits, and not with 4")
    parser.add_argument("--plan", action="store_true", help="fit the model in a plan, which adds crude estimates")
    options = parser.parse_args()
    python = python_of("statistics")
    # The commands then find the broker of `fedbus up` in their folder.
    os.environ.pop("NATS_URL", None)
    with tempfile.TemporaryDirectory() as work, contextlib.chdir(work):
        # A child's peak memory begins at that of its parent, so this process must stay small.
        with ProcessPoolExecutor(1) as pool:
            pool.submit(write_table, options.rows, None if options.all_digits else 3).result()
        ours = asyncio.run(site_cost(is_plan=options.plan))
        # Idle threads of the linear algebra would add to the reference's processor time.
        one_thread = environment() | {"OPENBLAS_NUM_THREADS": "1"}
        with subprocess.Popen([python, "-c", REFERENCE], stdout=subprocess.PIPE, text=True, env=one_thread) as process:
            estimate, error = json.loads("".join(process.stdout or ()))
            theirs = cost_of(process)
        ours_estimate = (
            pd.read_csv("report/coefficients.csv").set_index("name" if options.plan else "column").estimate["lab0"]
        )
        file_mb = Path(FILE).stat().st_size / 1e6
    difference = abs(ours_estimate - estimate) / error
    report(
        "large_site_cpu",
        ours=ours.cpu_s,
        reference=theirs.cpu_s,
        unit="s",
        goal="at most 1.2",
        file_mb=file_mb,
        difference_in_standard_errors=float(difference),
    )
    report("large_site_memory", ours=ours.peak_mib, reference=theirs.peak_mib, unit="MiB", goal="at most 1")


if __name__ == "__main__":
    main()
