"""The fits of released commits replay with the rules of their time, and their schemas still serve."""

from pathlib import Path

import pandas as pd
import pytest

import fedbus
from tests.stored.replaying import assert_same_numbers, replayed_to_its_bits
from tests.stored.unpacking import unpack_sample
from tests.support.fits import odds_ratio
from tests.support.planned_trial import SITES


@pytest.mark.parametrize(
    ("kind", "commit", "name"),
    [
        ("fits", "9026a199", "linear"),
        ("fits", "9026a199", "additive"),
        ("plans", "c3590a83f", "constant"),
        ("plans", "b24d00ce7", "linear"),
    ],
)
def test_a_fit_replays_and_keeps_its_estimates(kind: str, commit: str, name: str, tmp_path: Path) -> None:
    unpack_sample(kind, commit, tmp_path)
    replayed_to_its_bits(tmp_path / f"{name}.jsonl").save_report(tmp_path / "new")
    assert_same_numbers(tmp_path / f"{name}-report", tmp_path / "new")


def test_a_fit_that_the_old_rules_changed_warns_and_its_schema_gives_the_right_result(tmp_path: Path) -> None:
    unpack_sample("fits", "9026a199", tmp_path)
    sites = {name: tmp_path / f"{name}.csv" for name in SITES}
    old = fedbus.load_recording(tmp_path / "linear.jsonl")

    new = fedbus.simulate(sites=sites, like=tmp_path / "schema.json", model="linear", approve_small_cells=True)

    assert "rules may have changed the result" in old.report().warnings[0]
    before, today = (run.table("coefficients").set_index("column").odds_ratio["exposed"] for run in (old, new))
    assert before < 0.9 * today
    assert today == pytest.approx(odds_ratio([*map(pd.read_csv, sites.values())]), rel=1e-5)


def test_the_nearly_constant_label_of_an_old_fit_stops_a_new_one(tmp_path: Path) -> None:
    folder = unpack_sample("plans", "c3590a83f", tmp_path) / "constant"
    sites = {name: folder / f"{name}.csv" for name in SITES}
    with pytest.raises(fedbus.FedbusError, match="'cost' differs from its usual value"):
        fedbus.simulate(sites=sites, like=folder / "schema.json", model="linear", masked=True, share_min_count=10)
