"""A rehearsed study has the counts of levels, readable names, and methods that are true of its run."""

import re

import numpy as np
import pandas as pd
import pytest
from rich.console import Console

import fedbus
from fedbus.agents.core.schemas.fits import FitAnswer
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.statistics import fit_sum
from fedbus.statistics.paper.terminal import study_summary
from fedbus.statistics.studies.method import method_sentences, without_false_claim
from fedbus.statistics.studies.model import first_model
from fedbus.statistics.studies.reasons import Circumstances
from tests.support.planned_trial import MAIN, SITES, VARIABLES, WHOLE, trial_rows, write_trial

DERIVED = """
[variables]
age = { label = "Age", type = "number" }
days = { type = "number" }
ill = { type = "number" }
arm = { label = "Arm", categories = { control = "Placebo", drug = "Drug" } }
[baseline]
by = "age >= 65"
columns = ["cut(days, c(0, 50, Inf), right = FALSE)", "ifelse(age > 55, 'old', 'young')"]
[curves.both]
formula = "Surv(days, ill) ~ arm + cut(age, c(0, 60, Inf))"
every = 1
[models.bands]
formula = "ill ~ relevel(cut(age, c(-Inf, 55.25, 1234.5)), ref = '(55.2,1.23e+03]') + I(arm == 'drug' & days > 9)"
family = "binomial"
[models.sites]
formula = "ill ~ I(age >= 65) + I(days^2)"
family = "binomial"
by_site = "I(age >= 65)"
"""
BY_LEVEL = """
[variables]
g = { categories = ["a", "b", "c", "d"] }
x = { type = "number" }
ill = { type = "yes-no" }
visits = { type = "number" }
days = { type = "number" }
[models]
logistic = { formula = "ill ~ g + x", family = "binomial" }
cox = { formula = "Surv(days, ill) ~ g + x" }
counts = { formula = "visits ~ g + x", family = "poisson" }
linear = { formula = "days ~ g:x", family = "gaussian" }
"""


def rehearsed(folder, plan, rows_and_events, missing=0, **options):
    """Return a run with these rows and events in each level, and its complete rows."""
    random = np.random.default_rng(0)
    pairs = [(g, int(row < events)) for g, (rows, events) in rows_and_events.items() for row in range(rows)]
    table = pd.DataFrame(pairs, columns=["g", "ill"]).sample(frac=1, random_state=0)
    table["x"] = np.where(np.arange(len(table)) < missing, np.nan, random.normal(size=len(table)).round(2))
    table["visits"] = random.poisson(4, len(table))
    table["days"] = random.integers(1, 100, len(table))
    trial = write_trial(folder, plan)
    for index, file in enumerate(trial["sites"].values()):
        table[index :: len(SITES)].to_csv(file, index=False)
    return fedbus.simulate(**trial, approve_small_cells=True, **options), table.dropna()


@pytest.mark.parametrize("masked", [False, True])
def test_each_level_has_the_rows_and_events_of_the_complete_rows(tmp_path, masked):
    levels = {"a": (90, 30), "b": (120, 70), "d": (80, 40)}
    run, complete = rehearsed(tmp_path, BY_LEVEL, levels, missing=20, masked=masked, updates=True)
    found = run.table("levels").groupby("model")
    by_level = complete.groupby("g")
    for model, outcome in {"logistic": "ill", "cox": "ill", "counts": "visits", "linear": None}.items():
        counts = found.get_group(model)
        assert counts.name.tolist() == ["ga", "gb", "gd"]
        assert counts.rows.tolist() == by_level.size().tolist()
        assert counts.events.dropna().tolist() == (by_level[outcome].sum().tolist() if outcome else [])
    assert "Factor in an interaction" in run._repr_html_()
    assert run.replay().differences == []


@pytest.mark.parametrize(
    ("levels", "rows", "events"),
    [
        ({"a": (90, 4), "b": (120, 30), "c": (200, 90)}, [90, 120, 200], [-1, -1, 90]),
        ({"a": (90, 87), "b": (120, 30), "c": (200, 90)}, [90, 120, 200], [-1, -1, 90]),
        ({"a": (6, 3), "b": (120, 30), "c": (200, 90)}, [-1, -1, 200], [-1, -1, 90]),
    ],
    ids=["few events", "few without one", "few rows"],
)
def test_a_small_count_does_not_follow_from_the_other_levels(tmp_path, levels, rows, events):
    run, _ = rehearsed(tmp_path, BY_LEVEL, levels)
    counts = run.table("levels").query("model == 'logistic'")
    assert counts.rows.fillna(-1).tolist() == rows
    assert counts.events.fillna(-1).tolist() == events
    assert "This table hides counts below 10" in run._repr_html_()


def test_a_model_does_not_show_what_table_1_hides(tmp_path):
    # Alone, the logistic model would hide a and c, which both have few events. Table 1 hides a and b.
    levels = {"a": (6, 3), "b": (50, 25), "c": (60, 4), "d": (200, 90)}
    run, _ = rehearsed(tmp_path, BY_LEVEL + '[baseline]\ncolumns = ["g"]', levels)
    baseline = run.table("baseline").query("kind == 'level'")
    hidden = baseline.level[baseline.rows.isna()].tolist()
    assert hidden == ["a", "b"]
    assert run.table("levels").query("level in @hidden").rows.isna().all()


def test_derived_groups_have_words_for_readers_and_the_names_of_r_for_programs(tmp_path):
    run = fedbus.simulate(**write_trial(tmp_path, DERIVED), approve_small_cells=True)
    page = re.sub("<[^>]*>", "", run._repr_html_().partition("Appendix")[0])
    for words in (
        "Age ≥ 65: yes",
        "0 to under 50",
        "Age (grouped)",
        "Arm: Drug; Age: over 0 to 60",
        "55.25 or less",
        "over 55.25 to 1,234.5",
        "Arm = Drug and days &gt; 9",
        "Age ≥ 65: yes vs no",
        "days²",
    ):
        assert words in page
    assert "TRUE" not in page
    assert "(0,60]" not in page
    assert "I(age >= 65)TRUE" in run.table("coefficients").name.tolist()
    assert run.table("medians").group[0] == "Arm=Placebo, Age=(0,60]"

    console = Console(record=True, width=200)
    for part in study_summary(run.recording.view.study_result):
        console.print(part)
    rows = pd.concat(map(trial_rows, SITES)).query("age >= 65")
    assert re.search(f"yes: {rows.ill.sum()}/{len(rows)}.*over 60: median survival [0-9]", console.export_text(), re.S)


def test_a_result_keeps_its_version_and_replays_under_another(tmp_path, monkeypatch):
    run = fedbus.simulate(**write_trial(tmp_path, VARIABLES + MAIN), updates=True)
    recording = run.record(tmp_path / "run.jsonl")
    monkeypatch.setattr(fit_sum, "installed_version", lambda: "99.0")
    assert recording.replay().differences == []
    assert f"computed with fedbus {fedbus.__version__}." in recording._repr_html_()


@pytest.fixture(scope="module")
def plan(tmp_path_factory):
    run = fedbus.simulate(**write_trial(tmp_path_factory.mktemp("trial"), WHOLE))
    return run.recording.view.study_result.plan


@pytest.mark.parametrize(
    ("answer", "of_run", "said"),
    [
        ({}, {}, "No row left its site."),
        ({}, {"curves": True}, "a single patient was censored"),
        ({}, {"rehearsal": True}, "rehearsed"),
        ({"has_approved_small_cells": True}, {}, "sums can describe single patients"),
        ({"has_approved_small_cells": True}, {"rehearsal": True}, "sums can describe single patients"),
        ({"has_approved_small_cells": True}, {"masked": True}, "masked sums can describe single patients"),
        ({"min_count": 1}, {}, "sums can describe single patients"),
        ({"min_count": 3}, {}, "as few as 3 patients"),
        ({}, {"masked": True, "shared": 10}, "masked sums could cover single patients"),
    ],
)
def test_the_methods_claim_that_no_row_left_only_if_every_site_kept_its_minimum(plan, answer, of_run, said):
    entries = tuple(entry for entry in plan.entries if entry.kind != "curves" or of_run.get("curves"))
    study = first_model(plan.model_copy(update={"entries": entries, "is_masked": of_run.get("masked", False)}))
    answers = dict.fromkeys(SITES, FitAnswer(min_count=10)) | {"lyon": FitAnswer(**{"min_count": 10} | answer)}
    config = RunConfig.model_construct(share_min_count=of_run.get("shared"))
    method = " ".join(method_sentences(study, Circumstances(config, answers, of_run.get("rehearsal", False))))
    assert said in method
    assert ("No row left" in method) == (not answer and of_run.keys() <= {"curves"})


def test_a_stored_result_loses_the_claim_if_a_site_waived_its_minimum():
    opening = "The data were analysed at 2 sites."
    kept = f"{opening} No row left its site.", "A minimum cell size of 10 applied at each site."
    assert without_false_claim(kept, 10) == [*kept]
    assert without_false_claim((kept[0], "Every site waived its minimum cell size of 10."), 10)[0] == opening
    assert without_false_claim(kept[:1], 1) == [opening]
