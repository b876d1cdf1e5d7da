"""A linear fit at small sites is that of the pooled rows, or is refused with its causes and the ways on."""

from __future__ import annotations

import json
import re
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

import fedbus
from fedbus.agents.core.schemas.events import ModelPublished, RunStarted, UpdateSubmitted, UserEvaluated, UserJoined
from fedbus.bus.errors import FedbusError
from fedbus.coordinator.common_schema import merged_schema
from fedbus.sites.approvals.run_description import joined_line
from fedbus.sites.examples.summaries import summary_of
from fedbus.sites.learner import SiteProblemError, SiteSetup
from tests.support.fits import assert_as_pooled, cohort, exposed_rows, odds_ratio
from tests.unit.sites.statistics.fits.test_fits import command, events, exported
from tests.unit.sites.statistics.fits.test_fits import own_folder as own_folder

APPROVED = {"approve_small_cells": True}
SHARED = {"masked": True, "share_min_count": 10}


def agreed(tables: list[pd.DataFrame], label: str = "ill", event: str | None = None) -> None:
    """Write the sites' tables and their schema."""
    for number, rows in enumerate(tables):
        rows.to_csv(f"site{number}.csv", index=False)
    summaries = {name: summary_of(SiteSetup(file)) for name, file in sites().items()}
    Path("schema.json").write_bytes(merged_schema(summaries, label, event)[0])


def sites() -> dict[str, Path]:
    return {file.stem: file for file in sorted(Path().glob("site*.csv"))}


def edit(name: str, **changes) -> None:
    """Change a column or the label in the schema."""
    schema = json.loads(Path("schema.json").read_text())
    next(column for column in (*schema["columns"], schema["label"]) if column["name"] == name).update(changes)
    Path("schema.json").write_text(json.dumps(schema))


def fit(model: str = "linear", **settings):
    return fedbus.simulate(sites=sites(), like="schema.json", model=model, updates=True, **settings)


def refusal(model: str = "linear", **settings) -> str:
    with pytest.raises(FedbusError) as refused:
        fit(model, **settings)
    return re.sub(r"simulation-\S+", "", refused.value.message)


@pytest.mark.parametrize(
    ("large", "small", "cause"),
    [
        ((10, 20, 30, 90), (7, 2, 20, 60), "'exposed' has a value with fewer than 10 complete rows"),
        ((15, 85, 15, 85), (8, 42, 1, 49), "'ill' has a class with fewer than 10 complete rows"),
    ],
    ids=["rare exposure", "rare outcome"],
)
def test_small_cells_stop_the_fit_and_both_ways_on_give_the_pooled_odds_ratio(large, small, cause):
    tables = [exposed_rows(counts, seed) for seed, counts in enumerate([large, small, small, small])]
    agreed(tables)

    message = refusal()
    assert f"- {cause} at site1, site2, site3\n" in message
    assert ("has every class" in message) == ("has a class" in cause)
    assert re.search("(?s)approve_small_cells=True.*masked=True, share_min_count=10.*only the sites site0", message)
    for way in (APPROVED, SHARED):
        run = fit(**way)
        estimates = run.table("coefficients").set_index("column")
        assert estimates.odds_ratio["exposed"] == pytest.approx(odds_ratio(tables, by_site=way is APPROVED), rel=1e-5)
        assert run.report().fit.description.rows == sum(map(len, tables))
        assert "warning" not in estimates
        assert not run.replay().differences
    assert [it.user for it in events(run, UserEvaluated) if it.score and it.user != "site0"] == []
    assert not any(it.description for it in events(run, UserEvaluated))


@pytest.mark.parametrize(("model", "are_fitted"), [("linear", True), ("additive", False)])
def test_log_and_readme_say_whether_the_held_out_rows_are_fitted(model, are_fitted):
    agreed([exposed_rows((40, 60, 30, 70), seed) for seed in range(2)])
    run = fit(model)
    line = joined_line(events(run, UserJoined)[0], events(run, RunStarted)[0].config)
    assert line.startswith("joined with 200 examples, including") == are_fitted
    assert line.endswith("for testing") != are_fitted
    exported(run)
    assert ("removed the influence of its test rows" in Path("model/README.md").read_text()) == are_fitted


@pytest.mark.in_ci("days")
@pytest.mark.parametrize("label", ["ill", "grade", "cost", "days"])
def test_sites_of_a_few_rows_take_part(label):
    tables = [cohort(seed, label, count) for seed, count in enumerate([100, 100, 8, 4, 2, 1])]
    agreed(tables, label, "died" if label == "days" else None)

    assert "too few for a minimum of 10, or for so many coefficients at site2, site3, site4\n" in refusal()
    for way in (APPROVED, SHARED):
        assert_as_pooled(exported(fit(**way)), tables, label, by_site=way is APPROVED)


def with_words(column: str, rare: int, others: int) -> list[pd.DataFrame]:
    """Return three tables. The first has ``rare`` rows with a secret word, and ``others`` with different words."""
    tables = [cohort(seed, "grade") for seed in range(3)]
    words = ["secret"] * rare + [f"word {number}" for number in range(others)]
    tables[0].loc[tables[0].dropna().index[: len(words)], column] = words
    return tables


def sent(model: str, **settings) -> object:
    """Return the refusal, or all that the sites have sent. Masks differ, so a masked run is judged by its result."""
    try:
        run = fit(model, **settings)
    except FedbusError as error:
        return re.sub(r"simulation-\S+|'(secret|wrong)'", "", error.message)
    updates = [] if settings else [it.update.sha256 for it in events(run, UpdateSubmitted)]
    answers = [it.model_dump(exclude={"run", "model"}) for it in events(run, UserJoined | UserEvaluated)]
    return updates, re.sub("secret|wrong", "", str([answers, run.report().fit])).split(", ")


@pytest.mark.parametrize("way", [{}, SHARED], ids=["own", "shared"])
@pytest.mark.parametrize("model", ["linear", "additive"])
@pytest.mark.parametrize(
    ("column", "rare", "others"),
    [("ward", 1, 0), ("grade", 1, 0), pytest.param("ward", 3, 30, marks=pytest.mark.full), ("ward", 1, 9)],
)
@pytest.mark.in_ci("ward-1-0-linear-own", "grade-1-0-linear-shared", "ward-1-9-additive-own")
def test_nothing_tells_a_right_guess_from_a_wrong_one(column, rare, others, model, way):
    agreed(with_words(column, rare, others), "grade")
    outcomes = []
    for guess in ("secret", "wrong"):
        if column == "ward":
            edit("ward", categories=["east", "north", "west", guess])
        else:
            edit("grade", classes=["high", "low", "medium", guess])
        outcomes.append(sent(model, **way))

    assert outcomes[0] == outcomes[1]
    assert model == "additive" or "fewer than 10" in outcomes[0]


def test_rare_words_that_are_many_together_need_no_approval():
    agreed(with_words("ward", 3, 30), "grade")

    (warning,) = fit().report().fit.warnings
    assert warning.startswith('In ward, the values that the schema does not list share the category "other"')


def test_a_total_with_small_cells_stops_after_a_round_of_counts():
    tables = [exposed_rows((1, 1, 20, 20), seed) for seed in range(3)]
    agreed(tables)
    edit("age", low=-1000, high=-900)
    with pytest.raises(fedbus.RunFailedError, match=r"'exposed'.*usual value.*fewer than 10") as failed:
        fit(**SHARED)

    assert "'age'" not in failed.value.message
    assert not events(failed.value.run, ModelPublished)
    assert fit(masked=True, share_min_count=6).view.status == "completed"


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"share_min_count": 10}, "is for a masked"),
        ({**SHARED, "quorum": {"fraction": 0.75}}, "each total needs all sites"),
        ({**SHARED, "row_epsilon": 3}, "no minimum to share"),
        ({**SHARED, "protection": {"min_users": 5}}, "never starts again with fewer"),
    ],
)
def test_a_shared_minimum_needs_masks_and_all_sites(settings, message):
    agreed([exposed_rows((10, 10, 20, 20), seed) for seed in range(4)])

    assert message in refusal(**settings)


def test_an_additive_model_says_that_it_has_merged_values_and_both_ways_avoid_that():
    tables = [cohort(seed, "cost", 100) for seed in range(3)]
    for rows in tables:
        rows.loc[:7, "ward"] = "annex"
        rows.loc[:7, "cost"] += 2000
    agreed(tables, "cost")
    edit("ward", categories=["east", "north", "west", "annex"])

    merged = fit("additive")
    assert re.search("rules may have changed the result: in .*ward", merged.report().warnings[0])
    assert "annex" not in set(merged.table("coefficients").level)
    for way in (APPROVED, SHARED):
        run = fit("additive", **way)
        assert run.table("coefficients").set_index("level").estimate["annex"] == pytest.approx(2000, abs=200)
        assert not run.report().fit.warnings
        assert not run.replay().differences


def test_the_result_accounts_for_rows_without_an_outcome_and_names_the_modelled_value():
    tables = [cohort(seed).replace({"ill": {0: "control", 1: "case"}}) for seed in range(3)]
    tables[0].loc[1:9, "ill"] = None
    agreed(tables)
    result = fit().report().fit
    cases = (pd.concat(tables).dropna().ill == "case").sum()

    assert result.title == f"Logistic regression of ill = 'case' against 'control' ({cases} of 831 rows)"
    assert result.notes == (
        "Of 900 rows, the fit uses 831, and leaves out 69 rows with a missing value (age: 60, ill: 9).",
    )


def test_cells_that_do_not_fit_stop_the_fit_until_the_analyst_chooses():
    tables = [cohort(seed) for seed in range(3)]
    for rows, count in zip(tables, (30, 2, 0), strict=True):
        rows["dose"] = rows.dose.astype(object).mask(rows.index < count, "<5")
    agreed(tables)

    for way in ({}, APPROVED, SHARED):
        assert "- 'dose' has values that are invalid under the schema at site0 (30 rows), site1\n" in refusal(**way)
    edit("dose", misfits="missing")
    run = fit()
    assert_as_pooled(exported(run), [rows.assign(dose=pd.to_numeric(rows.dose, "coerce")) for rows in tables], "ill")
    assert "count as missing: 'dose' (over 30 rows at 2 sites)." in str(run.report().fit.notes)


def test_warnings_come_first_wherever_the_numbers_go(caplog):
    tables = [cohort(seed) for seed in range(3)]
    agreed(tables)
    edit("ward", categories=["east", "north"])
    run = fit()
    exported(run)
    printed = command("report run.jsonl.gz -o report")
    frame = run.table("coefficients")
    report = json.loads(Path("report/report.json").read_text())

    outputs = [printed, caplog.text, repr(run.report()), run.report()._repr_html_(), frame.warning[0]]
    outputs += [str(texts) for texts in (frame.attrs["notes"], report["warnings"], report["fit"]["notes"])]
    for name in (
        "model/README.md",
        "model/coefficients.csv",
        "model/coefficients-notes.txt",
        "report/coefficients.csv",
    ):
        outputs.append(Path(name).read_text())
    for output in outputs:
        assert re.search(r"(?s)In ward, the values that the schema does not list", output), output
    assert printed.index("warning: In ward") < printed.index("odds ratio") < printed.index("Maximum likelihood")


def test_a_site_without_a_budget_does_not_change_values_for_a_linear_model_with_noise():
    agreed([exposed_rows(counts, seed) for seed, counts in enumerate([(100, 200, 300, 900), (7, 2, 200, 600)])])
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("fedbus.sites.rehearsal._budget_of", lambda *_: None)
        assert re.search(r"site1: small cells: 'exposed': another value than no in \d rows", refusal(row_epsilon=5))


@pytest.mark.parametrize(
    ("label", "fill", "is_exact"), [("ill", 61.23, True), ("ill", 60, False), ("cost", 61.23, False)]
)
def test_a_prepared_table_that_has_lost_values_is_refused(label, fill, is_exact):
    tables = [cohort(seed, label) for seed in range(2)]
    tables[0].loc[:20, "age"] = np.nan
    agreed(tables, label)
    edit("age", gap=fill)
    command("data prepare site0.csv --like schema.json -o prepared")
    settings = {"sites": {**sites(), "site0": "prepared"}, "like": "schema.json", "model": "linear"}

    if is_exact:
        assert_as_pooled(exported(fedbus.simulate(**settings)), tables, label)
    else:
        with pytest.raises(SiteProblemError, match=r"rounded labels.*exact"):
            fedbus.simulate(**settings)


def test_codes_with_decimal_commas_are_the_listed_categories():
    tables = [cohort(seed) for seed in range(2)]
    for rows in tables:
        rows["ward"] = rows.ward.map({"east": 1, "north": 2, "west": 3})
    agreed(tables)
    schema = json.loads(Path("schema.json").read_text())
    schema["columns"][-1] = {"type": "category", "name": "ward", "categories": ["1", "2", "3"]}
    Path("schema.json").write_text(json.dumps(schema))
    tables[0].astype({"ward": float, "ill": float}).to_csv("site0.csv", sep=";", decimal=",", index=False)

    assert_as_pooled(exported(fit()), [rows.astype({"ward": str}) for rows in tables], "ill")


def test_a_refusal_names_the_column_whose_missing_values_leave_few_rows():
    tables = [cohort(seed) for seed in range(3)]
    agreed(tables)
    for number, filled in enumerate([12, 0, 300]):
        tables[number].loc[filled:, "dose"] = np.nan
        tables[number].to_csv(f"site{number}.csv", index=False)

    assert re.search("(?s)ways on:\n- first consider deleting 'dose'.*only the sites site2$", refusal())


def test_estimates_get_no_warning_for_inputs_that_predict_nothing():
    tables = [exposed_rows((15, 85, 15, 85), seed) for seed in range(3)]
    agreed(tables)
    for file, rows in zip(sites().values(), tables, strict=True):
        rows.assign(fever=37 + rows.ill + rows.age / 50).to_csv(file, index=False)

    assert fit().report().warnings == ()
