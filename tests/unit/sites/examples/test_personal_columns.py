"""Names, phone numbers and addresses leave a site by no way. All people and their details are made up."""

from __future__ import annotations

import json
import logging
from dataclasses import replace
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

from fedbus.data.errors import PreparationError
from fedbus.data.preparing.options import Preparation
from fedbus.data.tables.schema import CategoryColumn
from fedbus.preparing.datasets.from_files import prepare_data
from fedbus.sites.examples.site_data import read_examples
from fedbus.sites.learner import SiteProblemError, SiteSetup
from fedbus.sites.learners.opening import first_summary
from fedbus.sites.statistics.private.summary import pay_for_summary
from fedbus.statistics.studies.plan import StudyPlan
from tests.support.planned_site import PlannedSite, plan_of
from tests.support.private_site import Asked, site_with
from tests.unit.sites.examples.test_site_data import SCHEMA, agree, code_run, own_folder, patients, photos, site
from tests.unit.sites.examples.test_site_guard import AGE, category, edit, number
from tests.unit.sites.statistics.fits.test_fits import command

__all__ = ["own_folder"]
NAMES = [f"{given} {family}" for given in ("John", "Jane", "Mary", "Richard", "Anna") for family in ("Doe", "Roe")]
NAMES += [f"{name} Smith" for name in NAMES]
PERSONAL = {
    "pt_name": NAMES,
    "V3": [name.upper() for name in NAMES],
    "phone": [2025550100 + 3 * index for index in range(20)],
    "contact": [f"person{index}@example.org" for index in range(20)],
    "V6": [f"{7 * index + 1} Example Street" for index in range(20)],
    "referrer": ["self", "emergency", "none", "Dr. Jane Doe"] * 5,
}
ROWS = patients(count=500).assign(**{name: cells * 25 for name, cells in PERSONAL.items()})


def columns_of(setup: SiteSetup) -> dict[str, dict]:
    return {column.pop("name"): column for column in json.loads(first_summary(setup))["columns"]}


def withheld(setup: SiteSetup) -> set[str]:
    return {name for name, column in columns_of(setup).items() if column == {"type": "id"}}


def refusal_of(setup: SiteSetup) -> str | None:
    """Return the column for which a site refuses the run of the present schema."""
    with pytest.raises(SiteProblemError) as refused:
        read_examples(setup, code_run())
    assert refused.value.problem == "missing_column"
    assert f"--allow {refused.value.column}" in refused.value.hint
    return refused.value.column


@pytest.mark.parametrize("epsilon", [None, 3])
def test_the_summary_has_only_their_names_and_the_operator_is_told(epsilon, caplog: pytest.LogCaptureFixture) -> None:
    lyon = site_with(ROWS, epsilon) if epsilon else site("lyon", ROWS)
    with caplog.at_level(logging.INFO):
        assert withheld(lyon) == {*PERSONAL}
    assert all(text in caplog.text for text in ("V3 (persons' names)", "phone (phone numbers)", "--allow"))
    assert withheld(replace(lyon, allowed=("referrer",))) == {*PERSONAL} - {"referrer"}


def test_the_coordinator_is_told_what_is_left_out() -> None:
    site("lyon", ROWS)
    assert "V3 (an id or personal data)" in " ".join(command("site schema lyon.csv --label ill").split())
    with pytest.raises(PreparationError) as refused:
        agree(site("lyon", ROWS), label="referrer")
    assert "--allow referrer" in refused.value.hint


@pytest.mark.parametrize("name", PERSONAL)
def test_an_edited_schema_cannot_use_them(name: str) -> None:
    edit(AGE, category(name, *dict.fromkeys(PERSONAL[name])))
    assert refusal_of(lyon := site("lyon", ROWS)) == name
    assert len(read_examples(replace(lyon, allowed=(name,)), code_run())[0].labels) > 0


def test_a_plan_cannot_use_them() -> None:
    lyon = site("lyon", ROWS)
    text = '[models.m]\nfamily = "gaussian"\nformula = "age ~ ward"'
    planned = plan_of(text, lyon.data.absolute()).model_dump_json().replace('"ward"', '"referrer"')
    asked = PlannedSite(replace(lyon, data=lyon.data.absolute()), StudyPlan.model_validate_json(planned))
    assert asked.remarks == {("missing_column", "referrer", (0,))}
    assert not asked.answered()


def test_a_map_can_replace_a_name_but_not_disguise_a_column() -> None:
    assert "referrer" not in withheld(site("lyon", ROWS, mapping=("referrer:Dr. Jane Doe=practice",)))
    with pytest.raises(SiteProblemError, match="phone numbers"):
        first_summary(site("lyon", ROWS, mapping=("phone=amount",)))


def test_under_a_budget_neither_one_row_nor_a_later_file_decides() -> None:
    rows = ROWS[["age", "ward", "ill", "V3"]].assign(remark="")
    odd = rows.copy()
    odd.loc[0] = [50, "jane@example.org", 1, "Heart Failure", "202-555-0100"]
    lyon = site_with(rows, mapping=("V3=label",))
    assert withheld(site_with(odd)) == {"V3"}
    assert withheld(lyon) == {"label"}

    assert pay_for_summary(first_summary(lyon), lyon.budget)
    rows.assign(V3="none", ward=ROWS.contact).to_csv(lyon.data, index=False)
    assert Asked(lyon, [CategoryColumn(name="ward", categories=("north", "south"))], row_epsilon=1).told
    with pytest.raises(SiteProblemError) as refused:
        Asked(lyon, [CategoryColumn(name="label", categories=("a", "b"))], name="other", row_epsilon=1)
    assert (refused.value.problem, refused.value.column) == ("missing_column", "label")


@pytest.mark.parametrize("labelled", [20, 6])
def test_value_labels_count_as_cells(labelled: int) -> None:
    import pyreadstat

    rows = patients(count=500).assign(V3=np.arange(500) % 20 * 7.0)
    labels = dict(zip(range(0, 7 * labelled, 7), NAMES, strict=False))
    pyreadstat.write_sav(rows, "lyon.sav", variable_value_labels={"V3": labels})
    assert withheld(SiteSetup(Path("lyon.sav"))) == {"V3"}


@pytest.mark.parametrize("column", [category("V3", "JOHN DOE", *"abcdefghijklmnop"), number("phone", 2025550130, 17)])
def test_a_prepared_table_cannot_have_them(column: dict) -> None:
    lyon = site("lyon", ROWS)
    edit(AGE, column, scaling=None)
    prepare_data(Preparation(lyon.data, Path("prepared"), like=SCHEMA, held_out=0.1))
    assert refusal_of(SiteSetup(Path("prepared"))) == column["name"]


def test_folders_that_are_named_after_persons_are_no_classes() -> None:
    lyon = photos("lyon", "red", "blue")
    agree(lyon, label=None)
    Path("lyon/red").rename("lyon/Doe_John")
    Path("lyon/blue").rename("lyon/jane_roe")
    assert withheld(lyon) == {"label"}
    assert refusal_of(lyon) == "label"
    assert [*columns_of(replace(lyon, allowed=("label",)))["label"]["frequent"]] == ["Doe_John", "jane_roe"]
    assert not withheld(replace(lyon, mapping=("label:Doe_John=red", "label:jane_roe=blue")))


def test_texts_whose_classes_are_persons_are_refused() -> None:
    texts = [f"this is the made-up letter with the number {index}" for index in range(500)]
    lyon = site("lyon", pd.DataFrame({"text": texts, "label": ROWS.pt_name}))
    SCHEMA.write_text(json.dumps({"kind": "texts", "tokens": 8, "text": "text", "label": "label", "classes": NAMES}))
    assert withheld(lyon) == {"label"}
    assert refusal_of(lyon) == "label"
