"""Each minimum of a site counts persons, if they have several rows."""

from __future__ import annotations

import json
import logging
import re
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
from PIL import Image

import fedbus
from fedbus.agents.core.learning.calibration import calibration_groups, mean_of
from fedbus.agents.core.learning.score_sums import classifier_sums
from fedbus.agents.core.schemas.events import UserEvaluated, UserJoined
from fedbus.coordinator.common_schema import merged_schema
from fedbus.data.errors import PreparationError
from fedbus.data.person_counts import Persons
from fedbus.data.sites.ranked import Ranked
from fedbus.sites.examples.doubts import Reading, doubts_of
from fedbus.sites.examples.released_data import compare_rows
from fedbus.sites.examples.site_data import read_examples
from fedbus.sites.examples.summaries import summary_of
from fedbus.sites.learner import SiteSetup
from fedbus.sites.statistics.fits.projection import projection_of
from fedbus.statistics.fits.basis import Basis, Curve
from fedbus.statistics.fits.formula import Formula, Rows, Variable
from fedbus.statistics.fits.likelihoods.row_support import Support
from tests.unit.sites.examples.test_changed_data import objection
from tests.unit.sites.examples.test_site_data import agree, code_run, own_folder, site
from tests.unit.sites.statistics.fits.test_exact_fits import APPROVED, SHARED, agreed, edit, fit, refusal, sites
from tests.unit.sites.statistics.fits.test_fits import command, events

__all__ = ["own_folder"]
VISITS = 25


def visits(patients: int, seed: int = 0) -> pd.DataFrame:
    """Return 25 rows for each patient."""
    random = np.random.default_rng(seed)
    patient = np.arange(patients * VISITS) // VISITS
    return pd.DataFrame(
        {
            "patient_id": 1_000 + patient,
            "pressure": random.normal(130, 15, len(patient)).round(1),
            "smoker": np.array(["no", "yes"])[patient // 2 % 2],
            "diagnosis": np.array(["asthma", "flu"])[patient % 2],
            "ill": random.integers(2, size=len(patient)),
        }
    )


def of_first(rows: pd.DataFrame, patients: int, column: str, value: object, others: object = None) -> pd.DataFrame:
    """Give the first patients a value, and all other rows ``others``."""
    usual = rows[column] if others is None else others
    return rows.assign(**{column: np.where(rows.index < patients * VISITS, value, usual)})


def columns_of(setup: SiteSetup) -> dict[str, dict]:
    return {column["name"]: column for column in json.loads(summary_of(setup))["columns"]}


@pytest.mark.parametrize("choices", [{}, {"without": ("patient_id",)}, {"allowed": ("patient_id",)}])
def test_eight_patients_give_no_value_or_sum(choices: dict, caplog: pytest.LogCaptureFixture) -> None:
    lyon = site("lyon", visits(8), **choices)
    assert all(column.keys() <= {"name", "type", "count", "gaps"} for column in columns_of(lyon).values())
    assert "8 persons" in caplog.text
    with pytest.raises(PreparationError, match=r"lyon .* persons"):
        agree(lyon)
    remarks: list[str] = []
    merged_schema({"lyon": summary_of(lyon), "oslo": summary_of(site("oslo", visits(80)))}, "ill", check=remarks.append)
    assert re.search(r"lyon .* persons", remarks[0])


@pytest.mark.parametrize(("patients", "is_listed"), [(1, False), (9, False), (10, True)])
def test_a_frequent_value_needs_ten_persons(patients: int, is_listed: bool) -> None:
    rows = of_first(of_first(visits(80), patients, "diagnosis", "lupus"), patients, "smoker", "yes", "no")
    columns = columns_of(site("lyon", rows))
    assert ("lupus" in columns["diagnosis"]["frequent"]) == is_listed
    assert (columns["smoker"]["sums"][0]["sum"] > 0) == is_listed


def test_the_hidden_rows_do_not_tell_how_many_persons_have_a_rare_value() -> None:
    for patients in (1, 5):
        rows = of_first(visits(80), patients, "smoker", "yes", "no")
        smoker = columns_of(site("lyon", rows, held_out=Path("lyon.csv")))["smoker"]
        assert smoker["frequent"] == {"no": 70 * VISITS}
        assert smoker["sums"] == [{"summed": 70 * VISITS, "sum": 0, "sum_of_squares": 0}]


def test_a_measurement_of_a_few_persons_is_in_no_sum() -> None:
    rows = visits(80)
    assert "sums" not in columns_of(site("lyon", of_first(rows, 9, "pressure", rows.pressure, np.nan)))["pressure"]
    (sums,) = columns_of(site("lyon", of_first(rows, 9, "pressure", rows.pressure, 0)))["pressure"]["sums"]
    assert sums["sum"] == 0


def test_the_photos_of_eight_patients_give_no_class() -> None:
    for number in range(80):
        folder = Path("lyon", f"patient_{number % 8}", ("benign", "malignant")[number // 40])
        folder.mkdir(parents=True, exist_ok=True)
        Image.new("RGB", (12, 12), (number, 0, 0)).save(folder / f"{number}.png")
    lyon = SiteSetup(Path("lyon"))
    assert columns_of(lyon)["label"]["frequent"] == {}
    agree(SiteSetup(lyon.data, min_count=4), label=None)
    assert read_examples(SiteSetup(lyon.data, min_count=4), code_run())[0].examples.any()
    assert not read_examples(lyon, code_run())[0].examples.any()


SMALL_CELLS = {
    "eight patients": visits(8),
    "nineteen patients": visits(19).assign(smoker="no", diagnosis="flu"),
    "a category": of_first(visits(40), 9, "diagnosis", "asthma", "flu"),
    "yes": of_first(visits(40), 9, "smoker", "yes", "no"),
    "a class": of_first(visits(40), 9, "ill", 1, 0),
    "dominating numbers": of_first(visits(40), 1, "pressure", 99_999),
}


@pytest.mark.parametrize("case", SMALL_CELLS)
def test_a_linear_fit_stops_for_the_rows_of_a_few_persons(case: str) -> None:
    agreed([visits(80), visits(80, 1)])
    SMALL_CELLS[case].to_csv("site1.csv", index=False)
    assert re.search(r"persons.* at site1", refusal())


def test_enough_persons_give_the_fit_of_their_rows() -> None:
    tables = [visits(40), visits(40, 1)]
    agreed(tables)
    with_ids = fit().table("coefficients")
    agreed([rows.drop(columns="patient_id") for rows in tables])
    # Only the errors differ, because they are clustered.
    pd.testing.assert_series_equal(with_ids.estimate, fit().table("coefficients").estimate)


def test_the_total_of_a_shared_minimum_counts_persons() -> None:
    agreed([visits(40)] * 3)
    for number in range(3):
        of_first(visits(40, number), 3, "diagnosis", "asthma", "flu").to_csv(f"site{number}.csv", index=False)
    assert "fewer than 10 persons of 'asthma'" in refusal(**SHARED)
    run = fit("additive", **SHARED)
    assert not any(line.rows for line in run.report().fit.description.lines if line.level == "asthma")
    assert not run.replay().differences


def test_eight_patients_give_no_sums_for_an_additive_model_and_no_scores() -> None:
    agreed([visits(160), visits(8)])
    additive = fit("additive")
    assert "few_persons" in next(joined for joined in events(additive, UserJoined) if joined.user == "site1").doubts
    for run in (additive, fit(**APPROVED)):
        scored = events(run, UserEvaluated)
        assert {event.problem for event in scored if event.user == "site1"} == {"few_persons"}
        assert all(event.score for event in scored if event.user == "site0")


def test_an_additive_model_merges_the_diagnosis_of_one_person() -> None:
    rows = of_first(visits(80), 1, "diagnosis", "lupus")
    agreed([rows, visits(80, 1)])
    edit("diagnosis", categories=["asthma", "flu", "lupus"])
    described = [event.description for event in events(fit("additive"), UserEvaluated) if event.description]
    assert described
    assert not any(line.rows for site in described for line in site.lines if line.level == "lupus")


def test_a_knot_and_a_step_cannot_rest_on_one_person() -> None:
    persons = Persons(np.arange(2_000) // VISITS, most_rows=VISITS)
    numbers = np.where(np.arange(2_000) < VISITS, 2.0, np.linspace(0, 1, 2_000))
    formula = Formula(inputs=(Variable(name="dose"),), label=Variable(name="cost"))
    basis = Basis(has_intercept=True, terms=(Curve(input=0, knots=(0, 1, 2), median=1, has_flag=False),))
    columns = np.array([numbers, numbers])
    assert not projection_of(basis, Rows(formula, columns), {}, 10).is_coarser
    assert projection_of(basis, Rows(formula, columns, persons), {}, 10).is_coarser
    assert Ranked.of(numbers, 10, persons).grouped(numbers).max() < 1

    support = Support()
    for block in (slice(10), slice(10, None)):
        support.add(np.array([numbers[block] == 2], float), 20 * numbers[None, block], persons[block])
    assert (support.effective_rows, support.extreme_rows) == (1, 1)


def test_a_network_gets_no_value_or_class_of_a_few_persons(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)
    agree(site("oslo", of_first(of_first(visits(80), 20, "diagnosis", "lupus"), 20, "ill", 2)))
    rows = of_first(of_first(visits(80), 1, "diagnosis", "lupus"), 1, "pressure", 900)
    rows.loc[rows.patient_id >= 1_075, "ill"] = 2
    training, _ = read_examples(site("lyon", rows), run := code_run())
    by_name = dict(zip(run.dataset.table.value_names, training.examples.T, strict=True))
    assert not by_name["diagnosis=lupus"].any()
    assert by_name["pressure"].max() < 5
    assert {*training.labels} == {0, 1}
    assert "10 persons" in caplog.text


def test_eight_patients_give_a_network_nothing(caplog: pytest.LogCaptureFixture) -> None:
    agree(site("oslo", visits(80)))
    lyon = site("lyon", visits(8))
    run = code_run()
    assert not any(part.examples.any() for part in read_examples(lyon, run))
    assert "few_persons" in doubts_of(lyon, run)
    assert Reading.of(run).persons.training == 8
    assert "10 persons" in caplog.text


def test_the_tables_of_scores_count_persons() -> None:
    row = np.arange(1_000)
    persons = Persons(row // VISITS, most_rows=VISITS)
    logits = np.column_stack([np.zeros(1_000), np.linspace(3, -3, 1_000)]).astype(np.float32)
    labels = (row < 9 * VISITS).astype(np.int64)
    assert not classifier_sums(logits, labels, 10).guarded.left_out
    assert classifier_sums(logits, labels, 10, persons).guarded.left_out == ("matrix", "auc")
    assert not [*calibration_groups(logits[:, 1], mean_of(labels), 10, 1, labels == 1, persons)]

    spans = classifier_sums(logits, row % 2, 10, persons).spans
    assert min(own + others for _, own, others, _ in spans) > 9 * VISITS // 2
    assert min(group.rows for group in calibration_groups(logits[:, 1], mean_of(labels), 10, persons=persons)) >= 250


ALL = visits(50)
FORTY = ALL[: 40 * VISITS]


@pytest.mark.parametrize(
    ("rows", "persons"),
    [
        (FORTY[VISITS:], 1),
        (FORTY[9 * VISITS :], 9),
        (FORTY[10 * VISITS :], None),
        (ALL[: 41 * VISITS], 1),
        (ALL, None),
        (of_first(FORTY, 2, "pressure", 99), 2),
        (FORTY[FORTY.index % VISITS > 0], None),
        (FORTY[::-1].assign(patient_id=lambda rows: 5_000 - rows.patient_id), None),
    ],
)
def test_changes_of_one_to_nine_persons_are_held_back(rows: pd.DataFrame, persons: int | None) -> None:
    compare_rows(site("bern", FORTY), Path()).remember()
    assert f"only {persons} person" in objection(rows) if persons else not objection(rows)


def test_a_change_of_one_person_is_found_among_equal_rows() -> None:
    rows = FORTY.drop(columns="pressure")
    compare_rows(site("bern", rows), Path()).remember()
    assert "only 1 person" in objection(rows[VISITS:])


def test_a_record_without_persons_still_holds_back_one() -> None:
    compare_rows(site("bern", FORTY.drop(columns="patient_id")), Path()).remember()
    assert "only 1 person" in objection(FORTY[VISITS:])
    assert "only 1 person" in objection(ALL[: 41 * VISITS])
    assert not objection(ALL)


def test_the_only_patient_with_several_rows_cannot_leave_or_come_alone() -> None:
    rows = FORTY[(FORTY.index < VISITS) | (FORTY.index % VISITS == 0)]
    compare_rows(site("bern", rows), Path()).remember()
    assert "only 1 person" in objection(rows[VISITS:])
    compare_rows(site("bern", rows[VISITS:]), Path()).remember()
    assert "only 1 person" in objection(rows)


def test_the_texts_of_eight_patients_give_a_network_nothing() -> None:
    notes = [f"Visit {number}: the patient reports no new complaints today" for number in range(500)]
    rows = pd.DataFrame({"text": notes, "ill": np.arange(500) % 2})
    agree(site("oslo", rows))
    for count, trains in ((8, False), (20, True)):
        lyon = site("lyon", rows.assign(patient_id=np.arange(500) * count // 500))
        assert read_examples(lyon, code_run())[0].examples.any() == trains


def test_the_running_texts_of_eight_patients_give_a_network_nothing() -> None:
    Path("lyon").mkdir()
    for number in range(8):
        Path("lyon", f"patient_{number}.txt").write_text("".join(f"Day {day} of {number}\n" for day in range(100)))
    agree(lyon := SiteSetup(Path("lyon")), label=None)
    assert not read_examples(lyon, code_run())[0].examples.any()


@pytest.mark.large
def test_prepared_rows_keep_their_persons() -> None:
    agree(site("oslo", visits(80)))
    for count, trains in ((8, False), (40, True)):
        site("lyon", visits(count))
        command(f"data prepare lyon.csv --like schema.json --user patient_id --held-out 0.2 -o of_{count}")
        assert read_examples(SiteSetup(Path(f"of_{count}")), code_run())[0].examples.any() == trains


@pytest.mark.large
def test_a_network_is_scored_only_on_twenty_persons() -> None:
    agreed([visits(160), visits(60)])
    run = fedbus.simulate(sites=sites(), like="schema.json", rounds=1)
    assert {(event.user, event.problem) for event in events(run, UserEvaluated)} == {
        ("site0", None),
        ("site1", "few_persons"),
    }
