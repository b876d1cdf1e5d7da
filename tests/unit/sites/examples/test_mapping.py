"""A site gives its columns and values the names of the schema."""

from dataclasses import replace

import pytest

from fedbus.data.sites.split_rule import Split
from fedbus.sites.examples.data_files import check_mapping, opened_data
from fedbus.sites.examples.summaries import summary_of
from fedbus.sites.learner import SiteProblemError
from tests.unit.sites.examples.test_site_data import agree, count_examples, own_folder, patients, photos, site

__all__ = ["own_folder"]
RULES = ("Alter=age", "Krank=ill", "ill:<=5=0", "Krank:a:b=1")


def test_a_mapped_table_fits_the_schema_and_keeps_its_held_out_rows() -> None:
    rows = patients().replace({"ill": {0: "<=5", 1: "a:b"}}).rename(columns={"age": "Alter", "ill": "Krank"})
    bern = site("bern", rows, mapping=RULES)
    check_mapping(bern)
    assert agree(bern, site("lyon", patients())) == []
    assert count_examples(bern) == len(rows)
    with opened_data(bern) as (mapped, _), opened_data(replace(bern, mapping=())) as (own, _):
        assert mapped.divided(Split()).rows()[1].tolist() == own.divided(Split()).rows()[1].tolist()
        assert mapped.divided(Split()).fingerprint() == own.divided(Split()).fingerprint()


def test_values_can_be_swapped_or_emptied_and_photos_get_other_classes() -> None:
    rows = patients()
    with opened_data(site("bern", rows, mapping=("ill:0=1", "ill:1=0", "ward:north="))) as (source, _):
        assert source.contents["ill"].numbers.tolist() == (1 - rows.ill).tolist()
        assert source.contents["ward"].filled == (rows.ward != "north").sum()
    assert b'"rot"' in summary_of(replace(photos("oslo", "red", "blue"), mapping=("label:red=rot",)))


@pytest.mark.parametrize(
    ("rules", "reason"),
    [
        ("age", "cannot read"),
        ("agee=years", "has no column 'agee'"),
        ("wart:north=n", "has no column 'wart'"),
        ("ward:nort=n", "no row has 'nort'"),
        ("age=Ward", "two columns"),
        ("age=a age=b", "into both"),
        ("age=", "no name"),
        ("chol=fat", "leaves out"),
        ("patient=group", "an id"),
        ("ward=text", "free text"),
    ],
)
def test_a_wrong_rule_is_refused(rules: str, reason: str) -> None:
    rows = patients().assign(patient=[f"P{row % 7}" for row in range(200)])
    with pytest.raises(SiteProblemError, match=reason):
        check_mapping(site("bern", rows, without=("chol",), mapping=tuple(rules.split())))
