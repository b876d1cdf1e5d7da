"""Fits from CSV files to their exports, at rehearsed sites and with simulated users."""

from __future__ import annotations

import ast
import json
import re
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
from typer.testing import CliRunner

import fedbus
from fedbus.agents.core.schemas.events import ModelEvaluated, ModelPublished, UserEvaluated
from fedbus.bus.errors import FedbusError
from fedbus.cli.main import app
from fedbus.coordinator.common_schema import merged_schema
from fedbus.sites.examples.summaries import summary_of
from fedbus.sites.learner import SiteSetup
from tests.support.fits import assert_as_pooled, cohort

SITES = {name: Path(f"{name}.csv") for name in ("bern", "lyon", "oslo")}


@pytest.fixture(autouse=True)
def own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def agreed(label: str, change=lambda rows: rows) -> list[pd.DataFrame]:
    """Write the sites' tables, which differ in their sizes, and their schema."""
    tables = [change(cohort(seed, label, 200 + 100 * seed)) for seed in range(3)]
    for rows, file in zip(tables, SITES.values(), strict=True):
        rows.to_csv(file, index=False)
    summaries = {name: summary_of(SiteSetup(file)) for name, file in SITES.items()}
    Path("schema.json").write_bytes(merged_schema(summaries, label, "died" if label == "days" else None)[0])
    return tables


def fit(model: str = "linear", **settings):
    return fedbus.simulate(sites=SITES, like="schema.json", model=model, updates=True, **settings)


def events(run, kind: type) -> list:
    return [event.data for event in run.events() if isinstance(event.data, kind)]


def command(words: str) -> str:
    done = CliRunner().invoke(app, words, catch_exceptions=False)
    assert done.exit_code == 0, done.output
    return done.output


def exported(run) -> pd.DataFrame:
    run.record("run.jsonl.gz")
    command("model export run.jsonl.gz -o model")
    return pd.read_csv("model/coefficients.csv")


def predicted(rows: pd.DataFrame, capsys, monkeypatch) -> list[str]:
    """Return the lines that the exported program prints for these rows."""
    monkeypatch.chdir("model")
    rows.to_csv("rows.csv", index=False)
    capsys.readouterr()
    exec(re.search(r"```python\n(.*?)```", Path("README.md").read_text(), re.DOTALL)[1], {})
    return capsys.readouterr().out.splitlines()


def predictor_in(line: str) -> float:
    """Return the log-odds of the last class, the log-hazard or the outcome."""
    text = line.split(": ", 1)[1]
    if text.startswith("{"):
        first, *_, last = ast.literal_eval(text).values()
        return np.log(last / first)
    return np.log(float(text.split()[-1])) if "hazard" in text else float(text)


@pytest.mark.parametrize("label", ["ill", "grade", "cost", "days"])
def test_a_linear_model_equals_statsmodels_on_the_pooled_rows(label, capsys, monkeypatch):
    tables = agreed(label)
    plain, masked = fit(), fit(masked=True)
    coefficients = exported(masked)

    assert_as_pooled(plain.table("coefficients"), tables, label)
    assert_as_pooled(coefficients, tables, label, by_site=False)
    if label == "days":
        # Only Cox's model adjusts for the site with masks too.
        assert [it.model for it in events(masked, ModelPublished)] == [it.model for it in events(plain, ModelPublished)]
    assert len(events(plain, ModelPublished)) <= 8
    assert not plain.replay().differences
    assert not masked.replay().differences
    assert events(plain, ModelEvaluated)[-1].calibration
    assert [it.description.rows for it in events(plain, UserEvaluated) if it.alone] == [186, 280, 373]
    assert not any(it.description for it in events(masked, UserEvaluated))
    report = command("report run.jsonl.gz -o report")
    assert "Of 900 rows, the fit uses 839, and leaves out 61 rows with a missing value (age: 61)" in report
    assert "west vs east" in report
    assert not re.search("rules|warning", report)

    new = {"age": [50, 60, None, 50], "dose": 20, "smoker": "no", "ward": ["east", "west", "east", "moon"]}
    first, second, with_missing, unknown = predicted(pd.DataFrame(new), capsys, monkeypatch)
    age, _, _, _, west = coefficients.estimate[-5:]
    assert predictor_in(second) - predictor_in(first) == pytest.approx(10 * age + west, rel=5e-3)
    if label == "days":
        means = pd.concat(tables).dropna()[["age", "dose"]].mean()
        assert predictor_in(first) == pytest.approx(np.dot([50, 20] - means, coefficients.estimate[:2]), abs=1e-3)
    assert "no prediction" in with_missing
    assert "no prediction" in unknown


@pytest.mark.parametrize("label", ["grade", "cost"])
def test_the_exported_additive_model_follows_its_reported_curves(label, capsys, monkeypatch):
    agreed(label)
    run = fit("additive", masked=True)
    effects = exported(run)
    effects = effects[effects.outcome == effects.outcome.iloc[-1]]
    of_age = effects[effects.column == "age"]
    rows = pd.DataFrame(effects.dropna(subset="reference").groupby("column").reference.first().to_dict(), of_age.index)
    lines = predicted(rows.assign(age=of_age.level.replace("(missing)", "")), capsys, monkeypatch)

    assert not run.replay().differences
    assert of_age.level.iloc[-1] == "(missing)"
    assert [*map(predictor_in, lines)] == pytest.approx([*(effects.estimate.iloc[0] + of_age.estimate)], abs=0.01)


def test_a_number_that_equals_the_mean_is_no_missing_value():
    tables = agreed("ill", lambda rows: rows.assign(dose=np.arange(len(rows)) % 3 + 1))
    schema = json.loads(Path("schema.json").read_text())
    schema["columns"][1]["gap"] = 2
    Path("schema.json").write_text(json.dumps(schema))

    assert_as_pooled(exported(fit()), tables, "ill")


def test_the_result_names_a_misspelt_category():
    agreed("ill")
    Path("schema.json").write_text(Path("schema.json").read_text().replace('"east"', '"eats"'))
    exported(fit())

    assert "No row of the fit has ward = 'eats'" in Path("model/README.md").read_text()


def test_scores_do_not_reward_a_model_that_has_learned_noise():
    random = np.random.default_rng(0)
    agreed(
        "cost", lambda rows: pd.DataFrame(random.normal(size=(200, 61))).add_prefix("x").rename(columns={"x0": "cost"})
    )

    # On rows that it has seen, its R² would be 0.1.
    assert events(fit(), ModelEvaluated)[-1].updated.value < -0.02


def test_a_replay_notices_a_changed_result():
    agreed("cost")
    run = fit()
    digest = events(run, ModelPublished)[-1].fit.result.sha256
    contents = run.recording._recorded.objects
    contents[digest] = contents[digest].replace(b'"estimate":-', b'"estimate": ')

    assert "the result of the fit" in str(run.replay().differences)


def test_a_category_that_looks_like_a_formula_stays_text():
    agreed("ill", lambda rows: rows.assign(ward=rows.ward.replace("east", "=annex()")))

    assert exported(fit()).reference.iloc[-1] == "'=annex()"


@pytest.mark.parametrize(
    ("label", "change", "message"),
    [
        ("ill", lambda rows: rows.assign(ill=1), r"'ill'.*class.*fewer than 10 .*bern"),
        ("ill", lambda rows: rows[:14], r"minimum of 10.*coefficients at bern"),
        ("ill", lambda rows: rows.assign(dose=rows.dose.mask(rows.index == 5, 99999999)), "'dose' has values .* bern"),
        ("days", lambda rows: rows.assign(days=rows.days.mask(rows.index == 5, -2)), "'days' has values .* at bern"),
        ("days", lambda rows: rows.assign(died=0), r"'died'.*fewer than 10 events.*bern"),
        ("days", lambda rows: rows.assign(died=rows.died + 1), "bern.*died|died.*bern"),
        ("days", lambda rows: rows.drop(columns="died"), "bern: .*needs the column 'died'"),
    ],
)
def test_a_site_says_what_is_wrong_with_its_table(label, change, message):
    change(agreed(label)[0]).to_csv("bern.csv", index=False)
    with pytest.raises(FedbusError, match=message):
        fit(masked=True)


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (lambda rows: rows.assign(died=0), "no events in died"),
        (lambda rows: rows.assign(died=rows.died + 1), "died has '1', '2' at bern"),
        (lambda rows: rows.assign(days=-rows.days), "days has negative numbers"),
        (lambda rows: rows.rename(columns={"died": "dead"}), r"no site.*'died'"),
    ],
)
def test_a_schema_needs_times_and_events(change, message):
    with pytest.raises(FedbusError, match=message):
        agreed("days", change)


def test_wrong_models_and_settings_are_refused():
    tables = agreed("days", lambda rows: rows.assign(died=rows.died.map({0: "no", 1: "yes"})))
    for settings, message in [
        ({"model": "additive"}, "has survival times"),
        ({"model": None}, "need Cox's model"),
        ({"protection": {"epsilon": 8, "min_users": 3}}, "cannot have noise"),
        ({"max_update_norm": 1}, "cannot have"),
    ]:
        with pytest.raises(FedbusError, match=message):
            fit(**settings)
    assert_as_pooled(exported(fit(rounds=2)), [rows.assign(died=rows.died == "yes") for rows in tables], "days")


@pytest.mark.in_ci("shards:1")
@pytest.mark.parametrize("partition", ["iid", "shards:1"])
def test_simulated_users_get_the_pooled_model_with_any_partition(partition):
    rows = cohort(0, count=600)
    rows.to_csv("rows.csv", index=False)
    cohort(1).to_csv("test.csv", index=False)
    command("data prepare rows.csv --label ill --held-out test.csv --standardise -o data")
    command(f"simulate --data data/users --model linear --users 30 --partition {partition} --include all -o out")

    assert_as_pooled(pd.read_csv("out/coefficients.csv"), [rows], "ill")
    command("replay out/recording.jsonl.gz")
    for words, message in [("audit-privacy out", "has none"), ("users out --alone", "only the sites")]:
        with pytest.raises(FedbusError, match=message):
            command(words)


def test_a_linear_model_and_its_rivals_are_scored_on_the_rows_that_it_answers():
    for seed, name in enumerate(("rows.csv", "test.csv")):
        a, b, noise = np.random.default_rng(seed).normal(size=(3, 200))
        rows = pd.DataFrame({"a": a, "b": b, "ill": np.where(a + noise > 0, "yes", "no")})
        rows.assign(a=rows.a.where(rows.index >= 50)).to_csv(name, index=False)
    command("data prepare rows.csv --label ill --held-out test.csv -o data")
    options = "--data data/users --users 2 --workers 1"
    printed = command(f"simulate {options} --model linear -o out")

    command("model predict out test.csv -o answers.csv")
    answers = pd.read_csv("answers.csv")["class"].dropna()
    accuracy = (answers == rows.ill[answers.index]).mean()
    assert f"on {len(answers)} complete test rows: accuracy {accuracy:.1%}" in printed
    assert len(answers) == 150
    assert f"without a missing value: accuracy {accuracy:.1%}" in Path("out/README.md").read_text()

    assert "on 200 test rows" in command(f"simulate {options} --model additive -o other")
    compared = command(f"compare additive linear {options} --seeds 1")
    assert "all scores leave out the test rows with a missing value" in compared


def test_experiments_take_both_models():
    pd.concat([cohort(seed).assign(clinic=f"c{seed}") for seed in range(3)]).to_csv("rows.csv", index=False)
    command("data prepare rows.csv --label ill --user clinic --held-out 0.3 --standardise -o data")

    compared = command("compare model=linear additive --data data/users --seeds 2 --rounds 3 --workers 1")
    assert "ignores --rounds" in compared
    assert "the same models" not in compared
    assert not Path("data/model").exists()
    folds = command("cross-validate --data data/users --model additive --folds 3 --central --workers 1")
    federated, central = re.findall(r"accuracy for new users: mean ([\d.]+)%", folds)
    assert float(federated) == float(central) > 60


def test_the_demo_points_to_simulations():
    cohort(0).to_csv("rows.csv", index=False)
    refused = CliRunner().invoke(app, "demo --data rows.csv --model additive")

    assert refused.exit_code == 2
    assert "needs sites or a simulation" in refused.output
