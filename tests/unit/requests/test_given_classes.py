"""Classes as people give them, and the texts that stand for them."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from fedbus.artifacts.class_texts import texts_for
from fedbus.data.class_descriptions import MAX_DESCRIPTION, DescribedClasses
from fedbus.data.errors import ClassNamesError
from fedbus.requests.given_classes import given_classes


def from_file(content: str, folder: Path) -> DescribedClasses:
    (folder / "classes").write_bytes(content.encode())
    return given_classes(["classes"], folder)


@pytest.mark.parametrize(
    "content",
    [
        'name,description\nbilling,"fees, invoices"\nNone\n',
        "name, description\nbilling, fees, invoices\n\nNone,\n",
        "\ufeffDescription;Class\r\nfees, invoices;billing\r\n;None\r\n",
        "```csv\nlabel\tdescription\nbilling\tfees,  invoices \nNone\t\n```\n",
        '{"billing": "fees, invoices", "None": null}',
    ],
)
def test_a_table_or_an_object_describes_classes(content: str, tmp_path: Path) -> None:
    assert from_file(content, tmp_path) == DescribedClasses(("billing", "None"), {"billing": "fees, invoices"})


@pytest.mark.parametrize("names", [("bug: app", "bug: web"), ("<=50K", ">50K"), ("name", "description"), ("{a", "b}")])
def test_no_character_in_a_name_begins_a_description(names: tuple[str, ...], tmp_path: Path) -> None:
    for given in (names, [",".join(names)]):
        assert given_classes(given, tmp_path) == DescribedClasses(names)
    for content in ("\n".join(names), json.dumps(names), json.dumps(dict(enumerate(names)))):
        assert from_file(content, tmp_path) == DescribedClasses(names)


def test_an_object_needs_no_file_and_its_descriptions_have_a_limit(tmp_path: Path) -> None:
    longest = "x" * MAX_DESCRIPTION
    assert given_classes([json.dumps({"a": longest, "b": ""})], tmp_path).descriptions == {"a": longest}
    with pytest.raises(ClassNamesError, match="the maximum is 500"):
        given_classes([json.dumps({"a": f"{longest}x", "b": ""})], tmp_path)


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        ('{"a": "x", "a": "y"}', "twice"),
        ('{"a": 0, "b": 1}', "not a text"),
        ('{"a": "x", "b": "y",}', "not valid JSON"),
        ('{"a": "x"}', "classes, not 1"),
        ("name,description\nbilling,fees\n,parcels\n", "without a name"),
        ("billing,fees\ndelivery,parcels\n", "need the header"),
        ("description,name\nfees, invoices,billing\nparcels,delivery\n", "double quotes"),
        ('name,description\nbilling,"fees\ndelivery,parcels\n', "double quotes"),
    ],
)
def test_unclear_descriptions_are_refused(content: str, reason: str, tmp_path: Path) -> None:
    with pytest.raises(ClassNamesError) as refusal:
        from_file(content, tmp_path)
    assert reason in f"{refusal.value.message} {refusal.value.hint}"


def test_names_are_read_as_words() -> None:
    assert set(texts_for(["card_arrival", "cardArrival", "CardArrival", "CARD_ARRIVAL"], {})) == {"card arrival"}
    assert texts_for(["ATMFee"], {"ATMFee": "cost of cash"}) == ("ATM fee: cost of cash",)
    unchanged = ("iPhone", "PDFs", "Sci/Tech", "New York", "Rückgabe", "_")
    assert texts_for(unchanged, {}) == unchanged
