"""``fedbus.simulate`` rehearses a plan on local files."""

import numpy as np
import pytest

import fedbus
from fedbus.coordinator.common_schema import merged_schema
from fedbus.replays.dry_run import DryRun
from fedbus.sites.rehearsal import summaries_of
from fedbus.statistics.paper.document import Paper
from fedbus.statistics.studies.results import StudyResult
from tests.support.planned_trial import MAIN, RARE, VARIABLES, WHOLE, trial_rows, write_trial


def result_of(run) -> StudyResult:
    return run.recording.view.study_result


def test_masks_with_a_shared_minimum_give_the_plain_results_and_both_replay(tmp_path):
    trial = write_trial(tmp_path, WHOLE)
    plain = fedbus.simulate(**trial, approve_small_cells=True, updates=True)
    masked = fedbus.simulate(**trial, masked=True, share_min_count=10, updates=True)

    assert not result_of(plain).refused
    assert result_of(plain).results == result_of(masked).results
    assert plain.replay().differences == masked.record(tmp_path / "masked.jsonl").replay().differences == []
    assert not [event for event in plain.events() if "evaluat" in event.type]
    assert "Every site waived its minimum" in " ".join(result_of(plain).method)
    method = " ".join(result_of(masked).method)
    assert "rehearsed" in method
    assert "criteria were analysed: age >= 50" in method
    assert "10 applied to the total" in method
    assert "approved" not in method


def test_a_replay_notices_another_number_in_the_result(tmp_path, monkeypatch):
    run = fedbus.simulate(**write_trial(tmp_path, VARIABLES + MAIN), updates=True)
    store = DryRun.store_result

    async def store_changed(driver, study, bucket):
        (model,) = study.results
        changed = model.model_copy(update={"aic": model.aic + 0.001})
        return await store(driver, study.model_copy(update={"results": (changed,)}), bucket)

    monkeypatch.setattr(DryRun, "store_result", store_changed)
    assert "the result of the fit" in str(run.replay().differences)


def test_a_plan_with_one_model_equals_the_linear_model(tmp_path):
    trial = write_trial(tmp_path, MAIN.replace("~ arm", "~ site + arm"))
    for site, file in trial["sites"].items():
        trial_rows(site)[["arm", "age", "ill"]].to_csv(file, index=False)
    schema = tmp_path / "schema.json"
    schema.write_bytes(merged_schema(summaries_of(trial["sites"]), "ill")[0])

    planned = fedbus.simulate(**trial).table("coefficients").set_index("term")
    linear = fedbus.simulate(sites=trial["sites"], like=schema, model="linear").table("coefficients")
    cells = ["arm", "age"], ["estimate", "standard_error"]
    # The two may choose different references.
    np.testing.assert_allclose(planned.loc[cells].abs(), linear.set_index("column").loc[cells].abs(), rtol=1e-4)


def test_one_refusal_does_not_cost_the_other_analyses(tmp_path, caplog):
    both = result_of(fedbus.simulate(**write_trial(tmp_path, VARIABLES + MAIN + RARE)))
    alone = result_of(fedbus.simulate(**write_trial(tmp_path, VARIABLES + MAIN)))

    assert both.results[0] == alone.results[0]
    assert "no result for models.rare: At lyon, 'rare' has a group of fewer than 10 rows" in caplog.text


def test_a_plan_without_any_result_fails_with_all_reasons(tmp_path):
    nobody = MAIN + 'where = "age > 500"\n'
    with pytest.raises(fedbus.RunFailedError, match="every analysis") as failure:
        fedbus.simulate(**write_trial(tmp_path, VARIABLES + RARE + nobody))
    for reason in ("At lyon", "approve_small_cells=True", "models.main: No site has a complete row"):
        assert reason in failure.value.message


def test_a_shared_minimum_refuses_only_what_the_total_does_not_hide(tmp_path):
    def model(name, formula, where):
        return f'[models.{name}]\nformula = "{formula}"\nfamily = "gaussian"\nwhere = "{where}"\n'

    small = model("small", "days ~ I(age > 87)", "ill >= 0")
    close = model("close", "days ~ age", "age <= 87")
    local = model("local", "days ~ age", "rare == 1")
    by_arm = model("by_arm", "days ~ arm", "age < ifelse(arm == 'drug', 85, 70)")
    trial = write_trial(tmp_path, VARIABLES + MAIN + small + close + local + by_arm)
    trial_rows("lyon").assign(rare=0).to_csv(trial["sites"]["lyon"], index=False)

    refused = result_of(fedbus.simulate(**trial, masked=True, share_min_count=10)).refused
    assert [*refused] == ["models.small", "models.close", "models.local", "models.by_arm"]
    assert "models.main (arm = drug)" in refused["models.by_arm"].reasons[0]
    assert "'I(age > 87)' has a group of fewer than 10" in refused["models.small"].reasons[0]
    assert "models.close and models.main differ by fewer than 10" in refused["models.close"].reasons[0]
    assert "Fewer than 3 sites" in refused["models.local"].reasons[0]


def test_a_code_for_missing_values_stops_its_analysis(tmp_path):
    trial = write_trial(tmp_path, VARIABLES + MAIN)
    rows = trial_rows("oslo")
    rows.loc[:30, "age"] = 999
    rows.to_csv(trial["sites"]["oslo"], index=False)
    with pytest.raises(fedbus.RunFailedError, match=r"At oslo, 'age' has a number .* age = \{ missing = \[999\] \}"):
        fedbus.simulate(**trial)


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"like": "schema.json"}, "cannot have .*like"),
        ({"model": "linear"}, "cannot have .*model"),
        ({"quorum": {"fraction": 0.5}}, "never goes on without a site"),
        ({"row_epsilon": 2}, "cannot have noise"),
        ({"protection": {"epsilon": 8}}, "cannot have noise"),
        ({"rounds": 3}, "has no effect"),
        ({"sites": None}, "an analysis plan needs sites"),
    ],
)
def test_settings_that_contradict_a_plan_are_refused(tmp_path, settings, message):
    with pytest.raises(fedbus.FedbusError, match=message):
        fedbus.simulate(**write_trial(tmp_path, VARIABLES + MAIN) | settings)


def test_the_report_has_given_coefficients_advice_on_bands_and_the_limits_of_hiding(tmp_path):
    bands = MAIN.replace("age", "cut(days, c(1, 50, 100))")
    given = MAIN.replace("models", "validations") + 'coefficients = { "(Intercept)" = -3, armdrug = 0, age = 0.0512 }'
    plan = f'baseline.columns = ["age > 87"]\n{VARIABLES}{bands}{given}'
    page = Paper(result_of(fedbus.simulate(**write_trial(tmp_path, plan), approve_small_cells=True)), "trial").page()
    for text in ("<td>0.0512</td>", "main.<wbr/>calibration", "include.lowest", "may still follow", "can still appear"):
        assert text in page
