"""The measures on which the checks of data rest, and the limits of their rules on labels, copies and persons."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
import pytest

from fedbus.data.checks.copies import find_copies
from fedbus.data.checks.labels import find_wrong_labels
from fedbus.data.checks.persons import Naming, find_shared_users, has_person_number_name, naming_of
from fedbus.data.checks.survey import MIN_PAIRS, Survey
from fedbus.data.dataset import ExampleEntry
from fedbus.data.examples import Examples
from fedbus.data.preparing.options import SourceOptions


def _part(labels: Sequence[str], first: int = 0) -> Examples:
    """Example n has the value n. The names of the files are in the opposite order."""
    numbers = range(first, first + len(labels))
    entries = [
        ExampleEntry(id=str(n), source=str(999 - n), label=label) for n, label in zip(numbers, labels, strict=True)
    ]
    return Examples(np.array(numbers, np.float32)[:, None], entries)


@pytest.mark.parametrize(
    ("pairs", "explained"),
    [
        # Three quarters of the labels are a, so chance lets 3/8 of the pairs differ. Here, 1/10 do.
        ("aa" * 14 + "bb" * 4 + "ab" * 2, 1 - (1 / 10) / (3 / 8)),
        ("ab" * MIN_PAIRS, -1),
        ("ab" * (MIN_PAIRS - 1), 0),
        # Chance would let 5.1 and 3.6 of these pairs differ.
        ("aa" * 17 + "bb" * 3, 1),
        ("aa" * 18 + "bb" * 2, 0),
    ],
)
def test_pairs_explain_the_label_by_their_agreement_beyond_chance(pairs: str, explained: float) -> None:
    survey = Survey([_part(pairs)], SourceOptions())
    assert survey.explained(np.arange(len(pairs)).reshape(-1, 2)) == pytest.approx(explained)


def test_both_parts_are_indexed_as_one_sequence() -> None:
    survey = Survey([_part("bab"), _part("ac", first=3)], SourceOptions())
    assert survey.examples(np.array([4, 0, 3, 2])).ravel().tolist() == [4, 0, 3, 2]
    assert ([survey.classes[label] for label in survey.labels], sorted(survey.held_out_sample)) == ([*"babac"], [3, 4])
    assert survey.positions.tolist() == [4, 3, 2, 1, 0]


NAMES = {
    Naming.NUMBER: "patient_num, USUBJID, PAT_MRN_ID, id_paciente, Nº historia, medical record number, bene_id",
    Naming.PERSON: "Patiënt, subject, patient_code",
    Naming.NAME: "patient_name, Nom du patient",
    Naming.KEY: "ID, record_id",
    Naming.POSSIBLE: "user_id, donor, case_no, study_id, uid",
    Naming.NONE: "ward_id, pat_enc_id, patient_class_id, num_patient, patient_age",
}


@pytest.mark.parametrize("naming", Naming)
def test_a_header_tells_how_surely_it_names_persons(naming: Naming) -> None:
    names = NAMES[naming].split(", ")
    assert {name: naming_of(name) for name in names} == dict.fromkeys(names, naming)
    withheld = names if naming is Naming.NUMBER else [name for name in names if name in ("patient_code", "case_no")]
    assert [*filter(has_person_number_name, names)] == withheld


@pytest.mark.parametrize(
    ("classes", "is_wrong"),
    [
        (["cat"], True),
        (["cat", "dog"], False),
        (["cat", "dog", "['cat', 'dog']"], True),
        (["cat|dog", "dog|fox"], True),
        (["cat|dog", "owl|fox"], False),
        (["blue", "green", "blue green"], False),
        (["blue", "green", "blue green", "green blue", *(f"shade {letter}" for letter in "abcdefgh")], True),
        (["blue", "green", "blue green", "green blue", *(f"shade {letter}" for letter in "abcdefghi")], False),
        (["1", "2", "1.2", "2.1"], False),
        ([*"0123456789", "0.5"], True),
        ([*"012345678", "0.5"], False),
        ([*"0123456789", "10"], False),
    ],
)
def test_a_single_class_lists_and_scores_are_no_ordinary_classes(classes: list[str], is_wrong: bool) -> None:
    assert bool([*find_wrong_labels(Survey([_part(classes)], SourceOptions()))]) == is_wrong


@pytest.mark.parametrize(
    ("copies", "relabelled", "new", "is_found"),
    [(4, 0, 76, True), (4, 0, 77, False), (3, 0, 0, False), (7, 3, 0, True), (7, 4, 0, False)],
)
def test_enough_held_out_examples_must_equal_training_ones_also_in_their_label(
    copies: int, relabelled: int, new: int, is_found: bool
) -> None:
    equal = copies + relabelled
    parts = [_part("a" * 20), _part("a" * copies + "b" * relabelled + "a" * new, first=20 - equal)]
    assert bool([*find_copies(Survey(parts, SourceOptions()))]) == is_found


@pytest.mark.parametrize(
    ("trained", "held_out", "is_found"), [("abcde", "axy..", True), ("abcde", "axyz", False), ("abcd.", "abcd", False)]
)
def test_more_than_a_quarter_of_the_held_out_users_must_be_known(trained: str, held_out: str, is_found: bool) -> None:
    def with_users(users: str) -> Examples:
        entries = [ExampleEntry(id="id", source="", user=user.strip(".") or None) for user in users]
        return Examples(np.zeros((len(users), 1), np.float32), entries)

    assert bool([*find_shared_users(Survey([with_users(trained), with_users(held_out)], SourceOptions()))]) == is_found
