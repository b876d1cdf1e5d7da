"""A linear fit at live sites with small cells stops, and both printed ways on give the pooled model."""

from __future__ import annotations

import asyncio
import json
import re

import pandas as pd
import pytest

from fedbus.agents.core.schemas.events import ModelPublished, UserEvaluated, UserJoined
from tests.commands.conftest import Shell
from tests.commands.federation import Federation, only
from tests.support.fits import exposed_rows, odds_ratio

SITES = ("bern", "lyon", "oslo")
LINEAR = ("--like", "schema.json", "--model", "linear")


def estimate(shell: Shell, folder: str) -> float:
    return pd.read_csv(shell.folder / folder / "coefficients.csv").set_index("column").odds_ratio["exposed"]


def updates(federation: Federation, site: str) -> int:
    return sum("sha256" in entry["message"] for entry in federation.sent(site))


@pytest.mark.large
async def test_small_cells_stop_a_fit_until_they_are_approved_or_the_minimum_is_shared(shell: Shell) -> None:
    federation = await Federation.of(shell, *SITES)
    tables = [
        exposed_rows(counts, seed) for seed, counts in enumerate([(20, 30, 40, 90), (7, 2, 20, 60), (2, 1, 1, 3)])
    ]
    for name, rows in zip(SITES, tables, strict=True):
        rows.to_csv(shell.folder / f"{name}.csv", index=False)
    await asyncio.gather(federation.join("bern"), federation.join("lyon"), federation.join("oslo", asks=True))
    await shell.run("site", "schema", "--label", "ill")

    # Not even a quorum drops a site for its small cells.
    started = await federation.start("odds", *LINEAR, "--quorum", "0.3", "--deadline", "60")
    assert re.search(r"models 'ill' = '1' against '0', which the summaries show in at least \d+ of", started)
    assert "also those that sites hold out or pass as --held-out" in started
    watch = await shell.start("watch", "odds")
    await federation.until("odds", UserJoined, user="oslo", problem="undecided")
    screen = await shell.run("site", "studies", "odds", "-o", "oslo", COLUMNS="200")
    assert "small cell, only you see the count: 'ill': '0' in 4 rows, '1' in 3 rows" in screen
    assert "does not cover its small cells" in await shell.run("site", "approve", "odds", "-o", "oslo")
    await watch.says("'exposed' has a value with fewer than 10 complete rows at lyon, oslo")
    await watch.says("fedbus site approve odds --small-cells")
    assert "'ill' has a class with fewer than 10" in await shell.run("report", "odds", "-o", "early")
    assert updates(federation, "lyon") == updates(federation, "oslo") == 0

    assert "have not seen" in await shell.run("site", "approve", "odds", "--small-cells", "-o", "lyon", code=2)
    assert "in 9 rows" in await shell.run("site", "studies", "odds", "-o", "lyon", COLUMNS="200")
    for site in ("lyon", "oslo"):
        await shell.run("site", "approve", "odds", "--small-cells", "-o", site)
    assert {each.updates for each in only(ModelPublished, await federation.until("odds"))} == {3}
    await watch.says("Maximum likelihood")
    assert re.search(rf"exposed .* {odds_ratio(tables):.2f} ", watch.said)
    await federation.sites["oslo"].says("odds/model")
    assert estimate(shell, "oslo/odds/model") == pytest.approx(odds_ratio(tables), rel=1e-5)
    assert "with its small cells" in await shell.run("site", "audit", "-o", "lyon")

    # The approval was for one study. The next one stops again, until its sites share their minimum.
    token = (await shell.run("token", "create", "--role", "help", "--name", "bern")).split()[0]
    await (await shell.start("helper", "--name", "bern", "--token", token)).says("waiting for runs")
    pin = (await shell.run("helper", "--name", "bern", "--print-key")).strip()
    shared = ("--from", "odds", "--quorum", "1", "--masked", "--helper", "bern", "--share-min-count", "10")
    await shell.run("run", "start", "--name", "total", *shared, "--start-round")
    await federation.until("total", UserJoined, user="lyon", problem="inexact")
    for site in ("lyon", "oslo"):
        await federation.sites[site].stop()
        await federation.join(site, "--helper", pin, "--share-min-count")
    assert (await federation.until("total"))[-1].status == "completed"
    await shell.run("report", "total", "-o", "total")
    assert estimate(shell, "total") == pytest.approx(odds_ratio(tables, by_site=False), rel=1e-5)
    await shell.run("verify", "total")


@pytest.mark.full
@pytest.mark.usefixtures("programs_with_torch")
async def test_a_network_gets_exact_tables_of_scores_from_the_site_that_approves_them(shell: Shell) -> None:
    federation = await Federation.of(shell, "bern", "lyon")
    await asyncio.gather(federation.join("bern"), federation.join("lyon", asks=True))
    await shell.run("site", "schema", "--label", "ill")
    await federation.start("net", "--like", "schema.json", "--rounds", "1")
    await federation.until("net", UserJoined, user="lyon", problem="undecided")
    assert "--small-cells\n" in await shell.run("site", "studies", "net", "-o", "lyon")
    await shell.run("site", "approve", "net", "--small-cells", "-o", "lyon")

    last = {event.user: event.score for event in only(UserEvaluated, await federation.until("net"))}
    assert "matrix" in last["bern"].left_out
    assert last["lyon"].f1 is not None
    assert ['"bins"' in json.dumps(federation.sent(site)) for site in ("bern", "lyon")] == [False, True]
    await shell.run("verify", "net")
