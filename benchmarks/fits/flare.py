"""Time a logistic regression at four live hospitals beside NVIDIA FLARE's Newton-Raphson recipe in its simulator.

Usage: ``python -m benchmarks.fits.flare FOLDER``, with the folder of ``benchmarks.heart``. Both times run from the
start of the first process to the end of the last. The sites have ``--min-count 1``, because FLARE has no such rules.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import json
import os
import re
import subprocess
import tempfile
import time
from pathlib import Path
from statistics import median

import httpx2
import numpy as np
import pandas as pd

from benchmarks.common import report
from benchmarks.fits.studies import pooled
from benchmarks.heart import COLUMNS, FEDBUS, HOSPITALS, data_folder, fedbus, start, write_schema
from benchmarks.peers.environments import environment, python_of

REPEATS = 3


def write_tables(folder: Path) -> None:
    """Write each hospital's complete rows as CSV for fedbus, and as a design matrix with labels for FLARE."""
    for name in HOSPITALS:
        file = folder / f"processed.{name}.data"
        rows = pd.read_csv(file, names=COLUMNS, usecols=[*range(10), 13], na_values="?").dropna()
        rows["disease"] = (rows.disease > 0).astype(int)
        rows.to_csv(f"{name}.csv", index=False)
        np.save(name, np.insert(rows.to_numpy(float), 0, 1, axis=1))


async def connect_sites(stack: contextlib.AsyncExitStack) -> httpx2.AsyncClient:
    """Start the coordinator and the sites, whose tables are in the parent folder. Return a client to watch runs."""
    start(stack, "up", "Start a run", *FEDBUS, "up", "--port", "0", "--nats-port", "0")
    invitations = re.findall(r"join (\S+) --token (\S+)", await fedbus(f"site invite {' '.join(HOSPITALS)}"))
    for name, (url, token) in zip(HOSPITALS, invitations, strict=True):
        words = f"site join {url} --token {token} --data ../{name}.csv --no-ask --min-count 1 -o {name}"
        start(stack, name, "is connected", *FEDBUS, *words.split())
    await write_schema()
    headers = {"Authorization": f"Bearer {(await fedbus('token create --role admin')).split()[0]}"}
    return await stack.enter_async_context(httpx2.AsyncClient(base_url=url, headers=headers, timeout=120))


async def fit(http: httpx2.AsyncClient) -> None:
    """Fit the regression at connected sites, and write its report."""
    await fedbus("run start --name heart --sites all --like schema.json --model linear --start-round")
    async with http.stream("GET", "/runs/heart/events") as feed:
        async for line in feed.raise_for_status().aiter_lines():
            if "run.finished" in line:
                break
    await fedbus("report heart -o ../report")


async def time_fedbus() -> float:
    """Return the seconds to start a new coordinator and its sites, to fit the regression, and to stop them."""
    with tempfile.TemporaryDirectory(dir=Path.cwd()) as work, contextlib.chdir(work):
        began = time.perf_counter()
        async with contextlib.AsyncExitStack() as stack:
            await fit(await connect_sites(stack))
        return time.perf_counter() - began


def time_flare() -> float:
    """Return the seconds of FLARE's simulator, which starts and stops its server and clients."""
    job = [python_of("flare"), "-m", "benchmarks.peers.flare.job"]
    began = time.perf_counter()
    subprocess.run(job, env=environment(), check=True, stdout=subprocess.DEVNULL)
    return time.perf_counter() - began


def measure() -> None:
    """Let both take turns, and report their medians."""
    ours = []
    theirs = []
    for _ in range(REPEATS):
        ours.append(asyncio.run(time_fedbus()))
        theirs.append(time_flare())
        print(f"fedbus {ours[-1]:.2f} s, FLARE {theirs[-1]:.2f} s", flush=True)
    flare = json.loads(Path("flare.json").read_text())
    estimates = pd.read_csv("report/coefficients.csv").estimate[1:]
    # fedbus adjusts for the site, and the other package has one intercept.
    by_site = pooled(Path.cwd(), "logit", "disease", by_site=True)["coefficients"]
    adjusted, adjusted_errors = np.transpose([*by_site.values()][: len(estimates)])
    exact, errors = np.transpose(list(pooled(Path.cwd(), "logit", "disease")["coefficients"].values()))
    report(
        "fit_flare",
        ours=median(ours),
        reference=median(theirs),
        unit="s",
        standard_errors_from_statsmodels=float(np.abs((estimates - adjusted) / adjusted_errors).max()),
        the_same_for_flare=float(np.abs((flare["coefficients"] - exact) / errors).max()),
    )


def main() -> None:
    """Measure in a temporary folder."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=data_folder)
    folder = parser.parse_args().folder
    # The commands then find the broker of `fedbus up` in their folder.
    os.environ.pop("NATS_URL", None)
    with tempfile.TemporaryDirectory() as work, contextlib.chdir(work):
        write_tables(folder)
        measure()


if __name__ == "__main__":
    main()
