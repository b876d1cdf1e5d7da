"""Run the Stroke Trial at 36 live sites with one approval each, and then time ten models beside one.

Usage: ``python -m benchmarks.plans.stroke FOLDER``, with the folder and the R of ``benchmarks.plans.agreement``. The
report is left in benchmarks/out/stroke. For the times, the sites join again with ``--min-count 1`` and
``--no-ask``, so that no approval is counted. Each time runs from the event ``run.started`` to ``run.finished``.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import os
import re
import tempfile
from pathlib import Path
from statistics import median

import pandas as pd

from benchmarks.common import OUT, report
from benchmarks.fits.studies import sites_in
from benchmarks.heart import FEDBUS, fedbus, start
from benchmarks.plans.agreement import PLANS, agreement, figures_of_r
from fedbus import connect

REPEATS = 3
_ADJUSTED = "RXASP + RXHEP + AGE + SEX"
TEN_MODELS = (
    *((f"{outcome} ~ {_ADJUSTED}", "binomial") for outcome in ("ID14", "H14", "ISC14", "PE14", "TRAN14")),
    ("H14 ~ RXASP * RXHEP + AGE + SEX + site", "binomial"),
    (f"RSBP ~ {_ADJUSTED}", "gaussian"),
    (f"DIED ~ {_ADJUSTED} + offset(log(TD + 1))", "poisson"),
    (f"Surv(TD, DIED) ~ {_ADJUSTED}", "cox"),
    ("Surv(TD, DIED) ~ RXASP + RCONSC + log(RSBP)", "cox"),
)


async def join(stack: contextlib.AsyncExitStack, files: dict[str, Path], options: str) -> None:
    """Invite the sites, and start a process for each."""
    invitations = re.findall(r"join (\S+) --token (\S+)", await fedbus(f"site invite {' '.join(files)}"))
    for (name, file), (url, token) in zip(files.items(), invitations, strict=True):
        words = f"site join {url} --token {token} -o {name} {options}"
        start(stack, name, "is connected", *FEDBUS, *words.split(), "--data", str(file))


async def read_request(site: str) -> None:
    """Show the approval screen, which fails until the site has read the plan."""
    while True:
        with contextlib.suppress(RuntimeError):
            await fedbus(f"site studies stroke -o {site}")
            return


async def run_study(folder: Path) -> None:
    """Start the plan, approve it at each site, and compare the report's files with R."""
    plan = PLANS / "ist.toml"
    await fedbus(f"run start --name stroke --sites all --plan {plan} --start-round")
    for site in sites_in(folder):
        async with asyncio.timeout(300):
            await read_request(site)
        await fedbus(f"site approve stroke --small-cells -o {site}")
    print(await fedbus("watch stroke"))
    out = OUT / "stroke"
    await fedbus(f"report stroke -o {out}")
    print("beside R:", agreement(figures_of_r(plan, folder), lambda table: pd.read_csv(out / f"{table}.csv")))


async def timed(models: int, name: str) -> tuple[float, int]:
    """Return the seconds and the rounds of a plan with the first ``models`` of ``TEN_MODELS``."""
    tables = [
        f'[models.model{index}]\nformula = "{formula}"\nfamily = "{family}"\n'
        for index, (formula, family) in enumerate(TEN_MODELS[:models])
    ]
    Path("timed.toml").write_text("".join(tables))
    await fedbus(f"run start --name {name} --sites all --plan timed.toml --start-round")
    async with connect() as session:
        run = await session.get_run(name)
        events = [event async for event in run.events()]
        assert len(run.table("models")) == models
    rounds = sum(event.type == "model.published" for event in events)
    seconds = (events[-1].time - events[0].time).total_seconds()
    print(f"{name}: {seconds:.1f} s, {rounds} rounds", flush=True)
    return seconds, rounds


async def time_plans() -> None:
    """Let both plans take turns, and report their medians."""
    of_one = []
    of_ten = []
    for repeat in range(REPEATS):
        seconds, rounds_of_one = await timed(1, f"one{repeat}")
        of_one.append(seconds)
        seconds, rounds = await timed(len(TEN_MODELS), f"ten{repeat}")
        of_ten.append(seconds)
    report(
        "plan_speed",
        ours=median(of_ten),
        reference=median(of_one),
        unit="s",
        goal="at most 3, in at most 12 rounds",
        rounds=rounds,
        rounds_of_one=rounds_of_one,
    )


async def measure(folder: Path) -> None:
    """Run both parts with one coordinator."""
    async with contextlib.AsyncExitStack() as server:
        start(server, "up", "Start a run", *FEDBUS, "up", "--port", "0", "--nats-port", "0")
        async with contextlib.AsyncExitStack() as sites:
            await join(sites, sites_in(folder), "")
            await run_study(folder)
        async with contextlib.AsyncExitStack() as sites:
            await join(sites, sites_in(folder), "--no-ask --min-count 1")
            await time_plans()


def main() -> None:
    """Measure in a temporary folder."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=lambda name: Path(name).resolve())
    folder = parser.parse_args().folder / "ist_country"
    # The commands then find the broker of `fedbus up` in their folder.
    os.environ.pop("NATS_URL", None)
    with tempfile.TemporaryDirectory() as work, contextlib.chdir(work):
        asyncio.run(measure(folder))


if __name__ == "__main__":
    main()
