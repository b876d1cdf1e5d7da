"""What a coordinator gets from a site by editing the schema."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
from typer.testing import CliRunner

from fedbus.cli.datasets.artifacts import app as artifacts_app
from fedbus.data.preparing.options import Preparation
from fedbus.data.tokens import BYTES
from fedbus.preparing.datasets.from_files import prepare_data
from fedbus.sites.examples.doubts import doubts_of
from fedbus.sites.examples.site_data import read_examples, read_site_examples
from fedbus.sites.examples.summaries import summary_of
from fedbus.sites.learner import SiteProblemError, SiteSetup
from tests.unit.sites.examples.test_site_data import SCHEMA, agree, code_run, learner_of, own_folder, patients, site

__all__ = ["own_folder"]
IDS = [f"P{number:03}" for number in range(200)]
ILL = {"type": "classes", "name": "ill", "classes": ["0", "1"]}


def number(name: str, mean: float = 0, deviation: float = 1, **fields: object) -> dict:
    return {"type": "number", "name": name, "low": mean - 2 * deviation, "high": mean + 2 * deviation, **fields}


def category(name: str, *categories: object) -> dict:
    return {"type": "category", "name": name, "categories": [*map(str, categories)]}


AGE, CHOL = number("age", 55, 10), number("chol", 220, 40)


def edit(*columns: dict, label: dict = ILL, **fields: object) -> None:
    SCHEMA.write_text(json.dumps({"columns": columns, "label": label, **fields}))


def whole(rows: pd.DataFrame, **choices: object) -> SiteSetup:
    """Return a site that trains on all these rows."""
    return site("lyon", rows, held_out=Path("lyon.csv"), **choices)


def on_both_sides(rows: pd.DataFrame) -> SiteSetup:
    """Return a site that trains on these rows, and tests on nearly equal ones."""
    return site("lyon", rows, held_out=site("test", rows.assign(chol=rows.chol + 0.123)).data)


def recovered_patients(setup: SiteSetup, rows: pd.DataFrame) -> int:
    """Run one step of SGD, and return how many patients' exact numbers follow from the update.

    In the first layer, the weights of an input change by the sum of that input times each row's error. If only one
    row sets an input, that gives the row's error, and least squares then give its other inputs.
    """
    import tests.support.quiet_torch  # noqa: F401

    if not Path("own").exists():
        Path("own.py").write_text(MODEL.format(values=len(code_run().dataset.table.value_names)))
        command = "build --data schema.json --model own.py:model --train full --optimizer sgd -o own"
        built = CliRunner().invoke(artifacts_app, command)
        assert built.exit_code == 0, built.output
    learner, base, task = learner_of(setup, Path("own"), batch_size=len(rows), epochs=1, learning_rate=1.0)
    width = learner.examples[0].examples.shape[1]
    change = learner.train(base, task).delta[: HIDDEN * width].reshape(HIDDEN, width).astype(float)
    numbers = np.linalg.lstsq(change[:, 2:], change[:, :2], rcond=1e-6)[0] * [10, 40] + [55, 220]
    distances = np.abs(numbers[:, None] - rows[["age", "chol"]].to_numpy()).max(axis=2)
    return int(np.count_nonzero(distances.min(axis=0) < 0.05))


HIDDEN = 128
MODEL = f"""import fedbus, torch
def model():
    layers = torch.nn.Linear({{values}}, {HIDDEN}), torch.nn.ReLU(), torch.nn.Linear({HIDDEN}, 2)
    return fedbus.Model(torch.nn.Sequential(*layers), fedbus.Vectors({{values}}))
"""


@pytest.mark.large
def test_listed_ids_give_exact_rows_only_if_the_site_switches_its_guard_off() -> None:
    rows = patients(count=24).assign(patient=IDS[:24], ill=[0, 1] * 12)
    edit(AGE, CHOL, category("patient", *IDS[:30]))
    assert recovered_patients(whole(rows, allowed=("patient",), min_count=1), rows) == 24
    with pytest.raises(SiteProblemError, match="as an id"):
        recovered_patients(whole(rows), rows)
    lyon = whole(rows, allowed=("patient",))
    assert recovered_patients(lyon, rows) == 0

    # A site that has no class with ten rows takes part, but its update is empty.
    learner, base, task = learner_of(replace(lyon, min_count=13), Path("own"), has_control=True)
    assert not learner.train(base, task).delta.any()
    assert (learner.sizes, learner.evaluate(base, task)) == ((24, 0), "few_persons")


SECRETS = patients().assign(
    patient=IDS,
    mrn=np.arange(200) ** 2,
    rownames=np.arange(200) * 3 + np.arange(200) % 2,
    PolicyNumber=np.arange(200) ** 2 + 7,
    remark=[f"Zebulon came back with a headache on day {day}" for day in range(200)],
)


@pytest.mark.parametrize(
    ("name", "schema"),
    [
        ("PATIENT", {"columns": [category("PATIENT", *IDS)], "label": ILL}),
        ("mrn", {"columns": [number("mrn")], "label": ILL}),
        ("rownames", {"columns": [number("rownames")], "label": ILL}),
        ("PolicyNumber", {"columns": [category("PolicyNumber", 7, 8)], "label": ILL}),
        ("remark", {"columns": [category("remark", "a", "b")], "label": ILL}),
        ("patient", {"columns": [AGE], "label": {"type": "classes", "name": "patient", "classes": IDS}}),
        ("mrn", {"columns": [AGE], "label": {**number("mrn"), "type": "quantity", "levels": [0, 1]}}),
        ("remark", {"kind": "texts", "tokens": 8, "text": "remark", "label": "ill", "classes": ["0", "1"]}),
        ("ward", {"kind": "texts", "tokens": 8, "text": "ward", "label": "ill", "classes": ["0", "1"]}),
        ("patient", {"kind": "windows", "tokens": 8, "text": "patient", "classes": BYTES}),
    ],
)
@pytest.mark.large
def test_ids_and_free_text_need_the_consent_of_the_site(name: str, schema: dict) -> None:
    SCHEMA.write_text(json.dumps(schema))
    with pytest.raises(SiteProblemError) as refused:
        read_examples(lyon := whole(SECRETS), code_run())
    assert (refused.value.problem, refused.value.column) == ("missing_column", name)
    assert "--allow" in refused.value.hint
    assert len(read_examples(replace(lyon, allowed=(name,)), code_run())[0].labels) > 0


def test_an_allowed_column_is_summarised_and_must_exist() -> None:
    lyon = site("lyon", patients().assign(ward_id=[1, 2] * 100), allowed=("ward_id",))
    assert json.loads(summary_of(lyon))["columns"][-1]["type"] == "number"
    with pytest.raises(SiteProblemError, match="no column 'wardid'") as refusal:
        summary_of(replace(lyon, allowed=("wardid",)))
    assert "--allow 'ward_id'" in refusal.value.hint


def with_rare(usual: list, *rare: object) -> list:
    return [*rare, *(usual * 200)[len(rare) : 200]]


RARE = patients().assign(
    diagnosis=with_rare(["flu", "cold"], "leprosy", "rabies", "rabies"),
    note=with_rare(["seen", "unseen"], None),
    hiv=with_rare(["no"], "yes"),
    stage=with_rare([1, 3], 2),
    dose=with_rare([5.0], 4321),
    lactate=with_rare([*np.linspace(1, 3, 50)], None),
    troponin=with_rare([None], 0.7),
    born=with_rare([*pd.date_range("1970-01-01", periods=50).astype(str)], "1901-02-03"),
)
OLDEST = RARE.age.max()
ATTACKS = {
    "guessed category": category("diagnosis", "flu", "cold", "leprosy", "rabies", "plague"),
    "other": category("diagnosis", "flu", "cold"),
    "empty category": category("note", "seen", "unseen"),
    "flag": {"type": "yes-no", "name": "hiv"},
    "numbers as categories": category("age", *RARE.age[:40]),
    "number as flag": {"type": "yes-no", "name": "ill2", "gap": 9},
    "rare number": number("stage", 2, 1e-3),
    "outlier": number("dose", 5, 2_000),
    "gap": number("lactate", 2, 1, gap=1e6),
    "filled cell": number("troponin"),
    "gap code": number("age", 55, 20, gap=1e6, gap_codes=[OLDEST]),
    "other gap codes": number("age", 55, 20, gap_codes=[*RARE.age[1:]]),
    "threshold": number("age", OLDEST - 0.01, 1e-6),
    "window": number("age", RARE.age[0], 1e-6),
    "shift": number("age", OLDEST - 0.01, 20),
    "date": {"type": "date", "name": "born", "first": "1902-01-01"},
}


@pytest.mark.parametrize("attack", ATTACKS)
@pytest.mark.large
def test_no_input_singles_out_fewer_than_ten_rows(attack: str, monkeypatch: pytest.MonkeyPatch) -> None:
    def rarest(setup: SiteSetup) -> int:
        training, _ = read_examples(setup, code_run())
        assert len(training.labels) == 200
        return int(np.unique(training.examples, axis=0, return_counts=True)[1].min())

    # The check of units would refuse some of these schemas before the rule that is tested here.
    monkeypatch.setattr("fedbus.sites.examples.table_fit.has_other_scale", lambda *_: False)
    edit(ATTACKS[attack])
    lyon = whole(RARE.assign(ill2=with_rare([0, 1], 7)))
    assert rarest(replace(lyon, min_count=1)) <= 3
    if attack in ("gap", "gap code"):
        parts = [read_examples(lyon, code_run())[0], *read_examples(site("bern", RARE), code_run())]
        assert max(np.abs(part.examples).max() for part in parts) < 3
    else:
        assert rarest(lyon) >= 10


def test_a_right_guess_looks_like_a_wrong_one_in_both_parts() -> None:
    def encoded(guess: str) -> list[np.ndarray]:
        edit(CHOL, category("diagnosis", "flu", "cold", guess))
        return [part.examples for part in read_examples(on_both_sides(RARE), code_run())]

    np.testing.assert_array_equal(encoded("leprosy"), encoded("plague"))


def test_a_rare_outlier_does_not_decide_whether_the_site_refuses_a_unit() -> None:
    # With the outliers, the site's mean and deviation would be about eight times those of the schema.
    edit(number("lactate", 0.3, 0.55), CHOL)
    lactate = with_rare([*np.linspace(0.5, 1.5, 50)], *[30] * 8)
    assert len(read_examples(whole(RARE.assign(lactate=lactate)), code_run())[0].labels) == 200


def test_a_rare_class_is_neither_trained_nor_scored_nor_refused() -> None:
    def encoded(*guesses: str) -> list[np.ndarray]:
        edit(AGE, label={"type": "classes", "name": "diagnosis", "classes": ["flu", "cold", *guesses]})
        parts = read_examples(on_both_sides(RARE), code_run())
        assert [(len(part.labels), part.labels.max()) for part in parts] == [(200, 1)] * 2
        return [part.examples for part in parts]

    np.testing.assert_array_equal(encoded("leprosy", "rabies"), encoded("plague"))
    assert not np.isclose(np.concatenate(encoded()) * 10 + 55, RARE.age[0], rtol=0, atol=1e-4).any()


def test_a_site_without_a_full_class_says_so() -> None:
    edit(AGE)
    assert not read_site_examples(tiny := whole(patients(count=9)), code_run()).training.examples.any()
    assert doubts_of(tiny, code_run()) == ("no_full_class",)


def test_levels_of_a_regression_target_cannot_single_out_a_row() -> None:
    edit(CHOL, label={**AGE, "type": "quantity", "levels": [0, 2 * OLDEST - 0.01]})
    assert read_examples(whole(RARE, min_count=1), code_run())[0].labels.sum() == 1
    assert read_examples(whole(RARE), code_run())[0].labels.sum() == 0


def test_a_run_that_does_not_come_from_a_schema_file_is_guarded_too() -> None:
    edit(number("lactate", 2, 1), AGE)
    run = code_run()
    lactate, age = run.dataset.table.columns

    def read(*columns: object) -> int:
        table = run.dataset.table.model_copy(update={"columns": columns})
        crafted = replace(run, dataset=run.dataset.model_copy(update={"table": table, "scaling": None}))
        return len(read_examples(whole(RARE), crafted)[0].labels)

    assert read(lactate.model_copy(update={"gap": None})) == 200
    with pytest.raises(SiteProblemError, match="2 times"):
        read(age, age.model_copy(update={"gap_codes": (OLDEST,)}))


def test_prepared_data_are_guarded() -> None:
    def prepared(*columns: dict) -> SiteSetup:
        agree(lyon := site("lyon", RARE.assign(mrn=np.arange(200) ** 2)))
        edit(*columns, scaling=None)
        prepare_data(Preparation(lyon.data, Path("prepared"), like=SCHEMA, held_out=0.1))
        return SiteSetup(Path("prepared"))

    training, held_out = read_examples(prepared(ATTACKS["guessed category"]), code_run())
    assert not np.concatenate([training.examples, held_out.examples])[:, 2:].any()
    with pytest.raises(SiteProblemError, match="as an id"):
        read_examples(prepared(number("mrn")), code_run())


def test_an_honest_schema_changes_no_usual_value() -> None:
    agree(lyon := site("lyon", patients().assign(lactate=[1.5, 2.5, 4, None] * 50)))
    guarded, plain = (read_examples(replace(lyon, min_count=count), code_run())[0] for count in (10, 1))
    np.testing.assert_array_equal(guarded.examples, plain.examples)
