"""What `fedbus site schema` writes and says if sites are tiny, or differ in their codes, and how it is edited."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import pandas as pd
import pytest
from typer.testing import CliRunner

from fedbus.cli.main import app
from fedbus.coordinator.common_schema import merged_schema
from fedbus.data.errors import PreparationError
from fedbus.data.preparing.options import Preparation
from fedbus.data.sites.schema_files import read_schema
from fedbus.preparing.datasets.from_files import prepare_data
from fedbus.sites.examples.summaries import summary_of
from tests.unit.sites.examples.test_site_data import SCHEMA, own_folder, site

__all__ = ["own_folder"]


class Merged(NamedTuple):
    columns: dict[str, dict[str, Any]]
    label: dict[str, Any]
    conflicts: str
    checks: str


def rows(count: int, seed: int = 0, **columns: list) -> pd.DataFrame:
    """Return patients whose further columns repeat these cells."""
    random = np.random.default_rng([count, seed])
    table = {"age": random.normal(60, 10, count).round(1), "ill": random.permutation(count) % 2}
    return pd.DataFrame(table | {name: (cells * count)[:count] for name, cells in columns.items()})


def merged(*tables: pd.DataFrame, label: str = "ill", min_count: int = 10, **choices: Any) -> Merged:
    """Merge summaries of all rows, so that no test depends on which of them a site holds out."""
    sites = [site(f"s{at}", table, held_out=Path(f"s{at}.csv"), min_count=min_count) for at, table in enumerate(tables)]
    checks: list[str] = []
    summaries = {each.data.stem: summary_of(each) for each in sites}
    content, conflicts = merged_schema(summaries, label, check=checks.append, **choices)
    SCHEMA.write_bytes(content)
    schema = json.loads(content)
    columns = {column["name"]: column for column in schema["columns"]}
    return Merged(columns, schema["label"], "\n".join(conflicts), "\n".join(checks))


def refusal(*tables: pd.DataFrame, **choices: Any) -> str:
    with pytest.raises(PreparationError) as refused:
        merged(*tables, **choices)
    return f"{refused.value.message}\n{refused.value.hint}"


def command(arguments: str, *tables: pd.DataFrame) -> str:
    files = [str(site(f"s{at}", table).data) for at, table in enumerate(tables)]
    result = CliRunner().invoke(app, ["site", "schema", *files, *arguments.split()])
    assert result.exit_code == 0, result.output
    return result.output


def edit(change: Callable[[dict[str, Any]], object]) -> None:
    schema = json.loads(SCHEMA.read_text())
    change(schema)
    SCHEMA.write_text(json.dumps(schema))


@pytest.mark.parametrize("sizes", [(100, 100, 8), (8, 8, 8), (15, 15)])
@pytest.mark.parametrize("events", [[0, 1, 0], ["no", "yes", "no"]])
def test_tiny_sites_do_not_prevent_a_schema_for_survival(sizes: tuple[int, ...], events: list) -> None:
    tables = [rows(size, died=events).assign(days=lambda table: table.age * 3) for size in sizes]
    schema = merged(*tables, label="days", event="died")
    assert (schema.label["event"], schema.conflicts) == ("died", "")
    assert "age" in read_schema(SCHEMA)[0].table.value_names


@pytest.mark.parametrize(("size", "cause"), [(100, "'1', '2' at s1"), (14, "other numbers than 0 and 1 at s1")])
def test_other_codes_of_an_event_are_refused_with_their_site(size: int, cause: str) -> None:
    assert cause in refusal(rows(100, died=[0, 1]), rows(size, died=[1, 2]), label="age", event="died")


@pytest.mark.parametrize("name", ["censored", "CNSR", "is_alive", "event_free"])
def test_the_opposite_of_an_event_is_refused_with_the_rules_that_reverse_it(name: str) -> None:
    table = rows(100, **{name: [0, 0, 1]})
    rules = re.findall(r'--map "(.*?)"', refusal(table, label="age", event=name))
    summary = summary_of(site("lyon", table, mapping=tuple(rules), held_out=Path("lyon.csv")))
    assert json.loads(summary)["columns"][-1]["frequent"] == {"0": 33, "1": 67}
    assert json.loads(merged_schema({"lyon": summary}, "age", "event")[0])["label"]["event"] == "event"


def test_an_event_whose_name_is_used_both_ways_gets_a_question() -> None:
    assert "1 or yes in cens counts as the event" in merged(rows(100, cens=[0, 1]), label="age", event="cens").checks


@pytest.mark.parametrize(("size", "min_count"), [(80, 10), (80, 1), (2_000, 10)])
def test_a_count_as_label_gets_a_question(size: int, min_count: int) -> None:
    table = rows(size).assign(stays=np.random.default_rng(1).poisson(2, size))
    assert "--predict quantity" in refusal(table, label="stays", min_count=min_count)
    label = merged(table, label="stays", min_count=min_count, predict="quantity").label
    assert (label["type"], (label["low"] + label["high"]) / 2) == ("quantity", pytest.approx(2, abs=0.3))


def test_the_analyst_says_whether_numbers_are_classes() -> None:
    table = rows(200, grade=[0, 1, 2, 3])
    assert "If they are counts or amounts, add --predict quantity" in command("--label grade", table)
    assert "the label is a continuous outcome" in command("--label grade --predict quantity", table)
    long_tail = rows(300, grade=[0, 1, 2, 3, 4] * 19 + [5] * 2)
    assert merged(long_tail, label="grade", predict="classes").label["classes"] == [*"01234"]
    assert "has no numbers" in refusal(rows(100, ill=["a", "b"]), predict="quantity")


@pytest.mark.parametrize(("usual", "rare"), [(0, 1), ("no", "yes"), ("N", "y")])
def test_a_class_that_is_rare_at_every_site_is_named_as_the_hint_says(usual: object, rare: object) -> None:
    tables = [rows(size, ill=[rare] + [usual] * 29) for size in (90, 30, 6)]
    assert f"--classes {usual},{rare}" in refusal(*tables)
    schema = merged(*tables, classes=[str(usual), str(rare)])
    assert (schema.label["classes"], schema.conflicts, schema.checks) == ([str(usual), str(rare)], "", "")


@pytest.mark.parametrize(
    "classes",
    [("control", "case"), ("nein", "ja"), ("survived", "died"), ("no relapse", "Relapse"), ("normal", "abnormal")],
)
def test_the_absence_of_an_outcome_is_the_reference(classes: tuple[str, str]) -> None:
    reference, modelled = classes
    assert f"a fit models '{modelled}' against '{reference}'" in command("--label ill", rows(60, ill=[*classes]))


@pytest.mark.parametrize(
    ("usual", "other", "size"),
    [
        ([0, 1], [1, 2], 100),
        ([0, 1], [1, 2], 14),
        ([0] * 14 + [1], [1] * 14 + [2], 300),
        ([0, 1], [-1, 1], 100),
        ([0, 1], [0, 2], 100),
        ([0, 1, 2], [1, 2, 3], 100),
    ],
)
def test_other_codes_are_a_conflict_and_leave_the_column_out(usual: list, other: list, size: int) -> None:
    schema = merged(rows(300, arm=usual), rows(200, arm=usual), rows(size, arm=other))
    assert re.search(r"arm has different codes \(0/1\S* at s0, s1; \S+ at s2\)", schema.conflicts)
    assert "arm" not in schema.columns


@pytest.mark.parametrize(
    ("tables", "conflict"),
    [
        ([rows(100, sex=["m", "f"]), rows(8, sex=[1, 2])], "sex seems to have another type at s1"),
        ([rows(200, hiv=[0] * 9 + [1]), rows(200, hiv=[1] * 9 + [0])], "the codes may be reversed"),
        ([rows(100), rows(100, ill=[1, 2])], "the label ill has 0/1 at s0; 1/2 at s1"),
    ],
)
def test_further_codings_are_conflicts(tables: list[pd.DataFrame], conflict: str) -> None:
    assert conflict in merged(*tables).conflicts


def test_categories_that_overlap_in_part_may_be_other_spellings() -> None:
    assert "sex has f/m at s0; m/w at s1" in merged(rows(100, sex=["m", "f"]), rows(100, sex=["m", "w"])).checks


@pytest.mark.parametrize(
    "values",
    [
        ([0, 1], [1, 2], [0, 1, 2]),
        ([1, 2, 3] * 9 + [4], [1, 2, 3] * 9 + [5]),
        ([2019, 2020], [2020, 2021]),
    ],
)
def test_sites_may_have_different_parts_of_a_scale(values: tuple[list, ...]) -> None:
    schema = merged(*(rows(300, stage=cells) for cells in values))
    assert (schema.columns["stage"]["type"], schema.conflicts) == ("number", "")


def test_a_flag_accepts_only_0_and_1_if_a_site_hides_its_codes() -> None:
    assert merged(rows(100, arm=[0, 1]), rows(100, arm=[0, 1])).columns["arm"]["type"] == "number"
    assert merged(rows(100, arm=[0, 1]), rows(8, arm=[1, 2])).columns["arm"]["type"] == "yes-no"
    assert merged(rows(100, arm=[0, 1] * 20 + [2]), rows(8, arm=[1, 2])).columns["arm"]["type"] == "number"


@pytest.mark.parametrize(
    ("first", "second", "categories"),
    [
        (["yes", "no"], ["yes", "no", "unknown"], ["no", "unknown", "yes"]),
        ([1, 2, 3], [1, 2, "4a"], ["1", "2", "3", "4a"]),
    ],
)
def test_a_site_without_some_category_has_the_same_column(first: list, second: list, categories: list) -> None:
    schema = merged(rows(90, stage=first), rows(90, stage=second))
    assert (schema.columns["stage"]["categories"], schema.conflicts) == (categories, "")


def test_long_categories_of_a_tiny_site_are_used_once_it_allows_them() -> None:
    arms = [f"the arm of this trial with the number {number}" for number in range(3)]
    large = rows(90, arm=arms)
    assert "s1 takes arm for free text, so it is left out" in merged(large, large[:5]).conflicts
    summaries = {"a": summary_of(site("a", large)), "b": summary_of(site("b", large[:5], allowed=("arm",)))}
    assert json.loads(merged_schema(summaries, "ill")[0])["columns"][-1]["categories"] == arms


def test_an_exposure_that_is_rare_at_every_site_stays_an_input() -> None:
    tables = [rows(100, seed, exposed=[1] + [0] * 24) for seed in range(3)]
    assert "the summaries show only one value of exposed" in merged(*tables).checks
    assert read_schema(SCHEMA)[0].table.value_names == ("age", "exposed")


def test_a_table_can_be_prepared_like_a_schema_with_a_rare_value() -> None:
    merged(rows(100, dose=[7] + [5] * 24 + [None]))
    prepared = prepare_data(Preparation(Path("s0.csv"), Path("prepared"), like=SCHEMA)).manifests[0]
    assert (len(prepared.entries), prepared.scaling) == (100, read_schema(SCHEMA)[0].scaling)


def test_a_value_that_only_held_out_rows_have_is_not_denied() -> None:
    for seed in range(12):
        table = rows(60, seed, exposed=[1] + [0] * 59, ward=["icu"] + ["east", "west"] * 30)
        output = command("--label ill", table)
        assert "the summaries show only one value of exposed" in output
        assert "ward has further values that no summary names" in output


def test_columns_that_only_tiny_sites_have_are_declared_as_the_command_says() -> None:
    tables = [rows(8, seed, sex=["f", "m"], smokes=["yes", "no", "no"]) for seed in range(4)]
    output = command("--label ill --classes 0,1", *tables)
    assert 'no summary shows the size of age; set its "low" and "high"' in output
    entry = json.loads(re.search(r"add (\{.*\}) to", output)[1]) | {"categories": ["m", "f"]}
    edit(lambda schema: (schema["columns"][0].update(low=40, high=80), schema["columns"].append(entry)))
    dataset, _ = read_schema(SCHEMA)
    assert dataset.scaling.columns == ("age", "smokes", "sex=m", "sex=f", "sex=other")
    assert (dataset.scaling.mean[0], dataset.scaling.deviation[0], dataset.table.columns[0].gap) == (60, 10, 60)


def test_a_schema_is_written_even_if_all_its_columns_must_be_declared() -> None:
    output = command("--label ill --classes 0,1", rows(8, sex=["f", "m"]).drop(columns="age"))
    assert "next: add the columns to schema.json" in output
    with pytest.raises(PreparationError, match='"columns" are empty'):
        read_schema(SCHEMA)


def test_an_unreadable_file_is_named_by_its_site() -> None:
    Path("lyon.csv").write_text("")
    result = CliRunner().invoke(app, ["site", "schema", "lyon.csv", "--label", "ill"])
    assert result.exception.message.startswith("lyon: ")


def test_frequent_nines_are_reported_with_the_edit_that_mends_them() -> None:
    schema = merged(rows(400, smokes=[0, 1] * 9 + [0, 9]))
    assert (
        'smokes has 9, far from its other values; if that means a missing value, add "gap_codes": [9]' in schema.checks
    )
    assert "has the class 9, far from its others" in merged(rows(400, ill=[0, 1] * 9 + [0, 9])).checks


def test_a_digit_among_hidden_values_is_not_taken_for_a_code() -> None:
    nodes = [0, 1, 2, 3, 4] * 68 + [7] * 20 + [5, 6, 8, 9, 10] * 8
    assert "far from" not in merged(rows(400, nodes=nodes)).checks


@pytest.mark.parametrize(("below", "told"), [(1, 9), (7, 9), (20, 20), (90, 90)])
@pytest.mark.parametrize("are_whole", [True, False])
def test_values_below_a_limit_leave_a_column_numeric_and_are_counted(below: int, told: int, are_whole: bool) -> None:
    crp = np.random.default_rng(0).uniform(5, 20, 200 - below).round(0 if are_whole else 2)
    schema = merged(rows(200, crp=["<5"] * below + [*crp]), rows(100, crp=[*crp]))
    assert schema.columns["crp"]["type"] == "number"
    assert re.search(rf'crp has up to {told} cells at s0 .*"misfits": "missing".*--map.*delete', schema.checks)


def test_a_summary_does_not_tell_how_many_of_a_few_missing_values_are_invalid_values() -> None:
    tables = (rows(100, crp=["<5"] * few + [None] * (8 - few) + [7.5, 9.25] * 46) for few in (1, 4, 8))
    assert len({summary_of(site("lyon", table, held_out=Path("lyon.csv"))) for table in tables}) == 1


def test_lab_values_that_one_site_takes_for_words_are_numbers() -> None:
    summaries = {name: json.loads(summary_of(site(name, rows(100, crp=[*range(5, 40)])))) for name in ("new", "old")}
    count = summaries["old"]["training_examples"]
    summaries["old"]["columns"][-1] = {"name": "crp", "type": "words", "count": count, "frequent": {"<5": 30, "6": 12}}
    checks: list[str] = []
    content, _ = merged_schema(
        {name: json.dumps(it).encode() for name, it in summaries.items()}, "ill", check=checks.append
    )
    assert [(it["name"], it["type"]) for it in json.loads(content)["columns"]] == [("age", "number"), ("crp", "number")]
    assert "cells at old that are not numbers" in checks[0]


@pytest.mark.parametrize(("allowed", "inputs"), [((), ["age"]), (("patient_num",), ["age", "patient_num"])])
def test_a_column_named_like_an_id_is_an_input_if_the_sites_allow_it(allowed: tuple, inputs: list[str]) -> None:
    table = rows(100, patient_num=[*range(5, 40)])
    summaries = {name: summary_of(site(name, table, allowed=allowed)) for name in ("lyon", "bern")}
    content, _ = merged_schema(summaries, "ill")
    assert [column["name"] for column in json.loads(content)["columns"]] == inputs


def test_an_entry_is_one_line_and_its_scale_follows_a_new_type() -> None:
    merged(rows(100, stage=[1, 2, 3], visits=["yes", "no"]))
    lines = [line for line in SCHEMA.read_text().splitlines() if '"name": "age"' not in line]
    SCHEMA.write_text("\n".join(lines))
    stage = {"type": "category", "name": "stage", "categories": [2, 1, 3]}
    assert read_schema(SCHEMA)[0].scaling.columns == ("stage", "visits")
    edit(lambda schema: schema.update(columns=[stage, {"type": "number", "name": "visits", "low": 0, "high": 40}]))
    scaling = read_schema(SCHEMA)[0].scaling
    assert scaling.columns == ("stage=2", "stage=1", "stage=3", "stage=other", "visits")
    assert (scaling.mean, scaling.deviation) == ((0, 0, 0, 0, 20), (1, 1, 1, 1, 10))


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ('"gap"', '"gap_code": [9], "gap"', """'age': there is no field 'gap_code'; did you mean "gap_codes"""),
        ('"gap"', '"misfits": "drop", "gap"', "the column 'age': misfits: Input should be 'stop' or 'missing'"),
        ('"gap"', '"low": 0, "gap"', "the entry of 'age' has the field 'low' twice"),
        ('"type": "category"', '"kind": "category"', """the column 'sex' needs a "type", which is one of number"""),
        ('["f", "m"]', '["f", "m", "f"]', "the column 'sex': it has 'f' twice in categories"),
        ('["f", "m"]', "['f', 'm']", "it is not JSON: expected value at line 5"),
        ('"classes": [', '"clases": [', """the label 'ill': there is no field 'clases'; did you mean "classes"""),
        ('"columns": [', '"columns": [{"type": "date", "name": "seen", "first": "2020-31-12"},', "the form 2020-12-31"),
        ('"columns": [\n', '"columns": ["bmi",', "the column 'bmi' must be an object"),
    ],
)  # fmt: skip
def test_a_typo_is_named_with_its_column(old: str, new: str, message: str) -> None:
    merged(rows(100, sex=["f", "m"]))
    SCHEMA.write_text(SCHEMA.read_text().replace(old, new, 1))
    with pytest.raises(PreparationError, match=re.escape(message)):
        read_schema(SCHEMA)
