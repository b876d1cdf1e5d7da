"""The conflicts and the limits of a schema for sites, and what a site prints about its table."""

from __future__ import annotations

import json
import logging
from pathlib import Path

import numpy as np
import pytest

from fedbus.data.class_name_files import read_class_names
from fedbus.data.errors import ClassNamesError, PreparationError
from fedbus.data.preparing.options import Preparation
from fedbus.data.sites.schema_files import described_by, read_schema
from fedbus.preparing.datasets.from_files import prepare_data
from fedbus.sites.examples.site_data import read_examples
from fedbus.sites.examples.summaries import summary_of
from fedbus.sites.learner import SiteSetup
from tests.unit.sites.examples.test_site_data import SCHEMA, agree, code_run, count_examples, own_folder, patients, site

__all__ = ["own_folder"]


def sites_with(name: str, *values: list) -> list[SiteSetup]:
    """Return a site for each list, whose column repeats these values."""
    return [site(f"site{at}", patients().assign(**{name: (cells * 200)[:200]})) for at, cells in enumerate(values)]


@pytest.mark.parametrize(
    "labels",
    [
        ([0, 1], ["no", "yes"], ["no", "yes"]),
        (["nein", "ja"], ["no", "yes"]),
        ([0], ["no", "yes"]),
        ([1, 2, 3], ["low", "middle", "high"]),
        (["neg", "pos"], ["healthy", "ill"], ["healthy", "ill"]),
        ([*np.linspace(0, 1, 50)], ["low", "high"]),
    ],
)
def test_labels_that_sites_write_differently_give_no_schema(labels: tuple[list, ...]) -> None:
    with pytest.raises(PreparationError, match=r"at site0; .* at site1.*no schema") as refused:
        agree(*sites_with("ill", *labels))
    assert "starts it again" in refused.value.hint


def test_sites_may_have_different_classes() -> None:
    agree(*sites_with("ill", [0, 1], [2, 3], [2, 3]))
    assert code_run().dataset.classes == ("0", "1", "2", "3")


@pytest.mark.parametrize(
    ("name", "values"),
    [
        ("source", (["lyon"], ["oslo"])),
        ("source", ([1], [2], [30])),
        ("area", (["CA"], ["NY", "NJ"], ["TX", "FL", "GA"])),
        ("state", (["NY", "NJ"], ["TX", "FL"])),
        ("hospital", ([1, 2, 3], [20, 40, 60], [25, 45, 65])),
    ],
)
def test_a_column_that_names_the_site_is_no_conflict(name: str, values: tuple[list, ...]) -> None:
    sites = sites_with(name, *values)
    assert agree(*sites) == []
    assert count_examples(sites[0]) == 200


def test_three_spellings_of_the_same_categories_are_conflicts() -> None:
    assert len(agree(*sites_with("sex", ["m", "w"], ["male", "female"], ["homme", "femme"]))) == 3


def test_a_column_whose_scale_no_site_tells_gives_a_network_no_large_numbers() -> None:
    sites = sites_with("gain", [0] * 39 + [50_000], [0] * 49 + [70_000])
    assert agree(*sites) == []
    assert code_run().dataset.table.value_names[-1] == "gain"
    assert not any(part.examples[:, -1].any() for part in read_examples(sites[0], code_run()))


def test_running_numbers_are_ids_but_counts_and_amounts_are_not() -> None:
    random = np.random.default_rng(0)
    some = np.sort(random.choice(1_000, 200, replace=False))
    ids = {"rownames": some * 50 + some % 7, "PolicyNumber": some**2, "lfd": random.permutation(some)}
    inputs = {"RepNumber": some % 16, "income": random.integers(0, 10**6, 200), "days": random.integers(0, 400, 200)}
    columns = json.loads(summary_of(site("lyon", patients().assign(**ids, **inputs))))["columns"]
    assert [column["name"] for column in columns if column["type"] == "id"] == [*ids]


@pytest.mark.parametrize("units", ["years,mg/dl,,0/1", "years,mg/dl,text,1", "a,1000/ul,-,0"])
def test_a_row_of_units_is_no_example(units: str) -> None:
    header, rows = patients().to_csv(index=False).split("\n", 1)
    Path("oslo.csv").write_text(f"{header}\n{units}\n{rows}")
    assert summary_of(SiteSetup(Path("oslo.csv"))) == summary_of(site("lyon", patients()))


def test_sites_and_later_tables_show_the_strongest_inputs(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)
    agree(lyon := site("lyon", patients()))
    read_examples(lyon, code_run())
    notes = prepare_data(Preparation(lyon.data, Path("later"), like=SCHEMA)).notes
    for text in (caplog.text, " ".join(notes)):
        assert "inputs that explain most of ill: age " in text
        assert "remove it from schema.json" in text


def write_schema(classes: int = 2, width: int = 1) -> None:
    column = {"type": "number", "name": "age", "low": 0, "high": 1, "width": width}
    label = {"type": "classes", "name": "ill", "classes": [*map(str, range(classes))]}
    SCHEMA.write_text(json.dumps({"columns": [column], "label": label}))


def test_a_schema_and_a_list_have_at_most_10000_classes() -> None:
    names = Path("classes.txt")
    write_schema(classes=10_000)
    names.write_text("\n".join(map(str, range(10_000))))
    assert code_run().dataset.classes == read_class_names(names)
    write_schema(classes=10_001)
    names.write_text("\n".join(map(str, range(10_001))))
    with pytest.raises(PreparationError, match=r"10,001 classes.* 10,000"):
        read_schema(SCHEMA)
    with pytest.raises(ClassNamesError, match="10,001 classes; the maximum is 10,000"):
        read_class_names(names)


def test_huge_schemas_are_refused_without_building_them() -> None:
    write_schema(width=10**10)
    with pytest.raises(PreparationError, match="10,000,000,000 values"):
        read_schema(SCHEMA)
    lyon = site("lyon", patients())
    with SCHEMA.open("r+b") as file:
        file.truncate(3 << 30)

    def prepare_like(path: Path) -> None:
        prepare_data(Preparation(lyon.data, Path("later"), like=path))

    for read in (read_schema, described_by, read_class_names, prepare_like):
        with pytest.raises((PreparationError, ClassNamesError), match="more than 64 MiB"):
            read(SCHEMA)
