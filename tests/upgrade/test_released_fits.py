"""The recordings of 9026a199, whose rules changed a linear model's values, work with today's coordinator."""

from __future__ import annotations

import subprocess

import pytest

import fedbus
from tests.commands.conftest import Shell, command_environment
from tests.commands.conftest import shell as shell
from tests.conftest import BuiltOnce
from tests.support.fits import cohort, exposed_rows, odds_ratio
from tests.upgrade.releases import Version, released

pytestmark = [pytest.mark.upgrade, pytest.mark.timeout(400)]
SITES = ("bern", "lyon", "oslo")
TABLES = [
    exposed_rows(counts, seed) for seed, counts in enumerate([(20, 30, 40, 90), (7, 2, 20, 60), (20, 20, 20, 60)])
]
IMPORTS = """
import fedbus
from pathlib import Path
from fedbus.agents.tools.sites.common_schema import merged_schema
from fedbus.agents.tools.sites.learner import SiteSetup
from fedbus.agents.tools.sites.summaries import summary_of

sites = {file.stem: file for file in Path().glob("*.csv")}
"""
RECORD = """
summaries = {name: summary_of(SiteSetup(file)) for name, file in sites.items()}
Path("old.json").write_bytes(merged_schema(summaries, "ill")[0])
for model in ("linear", "additive"):
    run = fedbus.simulate(sites=sites, like="old.json", model=model, masked=model == "linear", updates=True)
    run.record(f"{model}.jsonl")
"""
RECORD_SHARED = """
summaries = {"bern": summary_of(SiteSetup(Path("varied", "bern.csv")))}
Path("cost.json").write_bytes(merged_schema(summaries, "cost")[0])
run = fedbus.simulate(sites=sites, like="cost.json", model="linear", masked=True, share_min_count=10, updates=True)
run.record("shared.jsonl")
"""


@pytest.fixture
def old(built_once: BuiltOnce) -> Version:
    return released("9026a199", built_once)


def write_tables(shell: Shell) -> None:
    for name, rows in zip(SITES, TABLES, strict=True):
        rows.to_csv(shell.folder / f"{name}.csv", index=False)


def test_released_fits_replay_to_their_old_bits_and_their_schema_still_works(shell: Shell, old: Version) -> None:
    write_tables(shell)
    environment = command_environment() | old.environment
    subprocess.run([old.python, "-c", IMPORTS + RECORD], cwd=shell.folder, env=environment, check=True)
    linear, additive = (fedbus.load_recording(shell.folder / f"{name}.jsonl") for name in ("linear", "additive"))

    assert linear.replay().differences == additive.replay().differences == []
    assert "rules may have changed the result" in linear.report().warnings[0]
    sites = {name: shell.folder / f"{name}.csv" for name in SITES}
    today = fedbus.simulate(sites=sites, like=shell.folder / "old.json", model="linear", approve_small_cells=True)
    ratios = [run.table("coefficients").set_index("column").odds_ratio["exposed"] for run in (linear, today)]
    assert ratios[0] < 0.9 * ratios[1]
    assert ratios[1] == pytest.approx(odds_ratio(TABLES), rel=1e-5)


def test_a_released_fit_that_today_s_rules_would_stop_still_replays(shell: Shell, built_once: BuiltOnce) -> None:
    old = released("c3590a83f", built_once)
    sites = {name: shell.folder / f"{name}.csv" for name in SITES}
    rows = cohort(0, "cost")
    (shell.folder / "varied").mkdir()
    rows.to_csv(shell.folder / "varied" / "bern.csv", index=False)
    schema = shell.folder / "cost.json"
    for file in sites.values():
        rows.assign(cost=rows.cost.where(rows.index == 1, 1000)).to_csv(file, index=False)
    environment = command_environment() | old.environment
    subprocess.run([old.python, "-c", IMPORTS + RECORD_SHARED], cwd=shell.folder, env=environment, check=True)

    assert fedbus.load_recording(shell.folder / "shared.jsonl").replay().differences == []
    with pytest.raises(fedbus.FedbusError, match="'cost' differs from its usual value"):
        fedbus.simulate(sites=sites, like=schema, model="linear", masked=True, share_min_count=10, updates=True)
