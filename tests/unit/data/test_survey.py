"""The measures on which the checks of data rest, and the names by which they know persons."""

from __future__ import annotations

import numpy as np
import pytest

from fedbus.data.checks.persons import Naming, has_person_number_name, naming_of
from fedbus.data.checks.survey import MIN_PAIRS, Survey
from fedbus.data.dataset import ExampleEntry
from fedbus.data.examples import Examples
from fedbus.data.preparing.options import SourceOptions


def _part(labels: str, first: int = 0) -> Examples:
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
