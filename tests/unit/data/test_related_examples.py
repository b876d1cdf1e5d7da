"""The test set shares no person and no copy with the training, and a run uses all training examples."""

from __future__ import annotations

import numpy as np
import pandas as pd
import pytest
from PIL import Image

import fedbus
from fedbus.agents.core.learning.scores import halves_of
from fedbus.dashboard.forms.new_run import LabelledSources, fields
from fedbus.data.errors import PreparationError
from fedbus.data.example_groups import Related, groups_of
from fedbus.data.preparing.options import Preparation
from fedbus.preparing.datasets.from_files import prepare_data
from fedbus.preparing.preparer import RunPreparer
from fedbus.requests.request import RunRequest


@pytest.fixture
def divide(tmp_path):
    def prepare(rows, held_out=0.2, **options):
        """Return the rows of each side."""
        sources = [rows, held_out if isinstance(held_out, pd.DataFrame) else rows]
        for name, source in zip("ab", sources, strict=True):
            source.to_csv(tmp_path / f"{name}.csv", index=False)
        held_out = held_out if isinstance(held_out, float) else tmp_path / "b.csv"
        prepared = prepare_data(Preparation(tmp_path / "a.csv", tmp_path / "out", held_out=held_out, **options))
        lines = ([int(entry.id.split()[-1]) for entry in manifest.entries] for manifest in prepared.manifests)
        return [source.iloc[np.array(numbers) - 2] for source, numbers in zip(sources, lines, strict=True)]

    return prepare


def patients(count=80):
    random = np.random.default_rng(0)
    rows = pd.DataFrame(random.normal(size=(count, 4)).round(3), columns=[*"abcd"])
    return rows.assign(label=random.integers(0, 2, count))


def visits():
    rows = patients().rename_axis("patient_id").reset_index().iloc[np.arange(960) // 12]
    return rows.assign(a=rows.a + np.arange(960) / 10_000)


def test_a_patient_is_on_one_side(divide):
    training, held_out = divide(visits())
    assert (training.patient_id.nunique(), held_out.patient_id.nunique()) == (64, 16)
    assert len(training) + len(held_out) == 960


def shared_by_halves(values):
    selection, report = ({*np.array(values)[half]} for half in halves_of(len(values)))
    return selection & report


@pytest.mark.parametrize("user", [None, "patient_id"])
def test_the_halves_of_the_test_set_share_no_patient_and_have_both_classes(divide, user):
    _, held_out = divide(visits(), user=user)
    assert not shared_by_halves(held_out.patient_id)
    assert shared_by_halves(held_out.label) == {0, 1}


@pytest.mark.parametrize("rows", [visits()[:900], visits().sample(500, random_state=0)], ids=["odd", "uneven"])
def test_a_fraction_holds_out_patients_who_can_be_halved(divide, rows):
    training, held_out = divide(rows)
    assert not shared_by_halves(held_out.patient_id)
    assert len(training) + len(held_out) == len(rows)
    assert len(held_out) == pytest.approx(len(rows) / 5, rel=0.15)


@pytest.mark.parametrize(("count", "shared"), [(16, 0), (15, 1)])
def test_the_halves_of_a_second_table_share_a_patient_only_if_the_numbers_force_it(divide, count, shared):
    _, held_out = divide(visits()[192:], visits()[: 12 * count])
    assert len(held_out) == 12 * count
    assert len(shared_by_halves(held_out.patient_id)) == shared


def test_the_halves_share_no_copy(divide):
    _, held_out = divide(patients(400).iloc[np.arange(700) % 400])
    assert not shared_by_halves(held_out.index)


def test_the_halves_share_no_owner_of_photos_although_a_file_is_damaged(tmp_path):
    random = np.random.default_rng(0)
    rows = pd.DataFrame({"image": [f"{number}.png" for number in range(160)], "label": ["a", "b"] * 80})
    for name in rows.image:
        Image.fromarray(random.integers(0, 256, (8, 8), np.uint8)).save(tmp_path / name)
    for name in rows.image[::4]:
        (tmp_path / name).write_bytes(b"\x89PNG")
    rows.assign(owner=[f"owner {number // 4}" for number in range(160)]).to_csv(tmp_path / "list.csv", index=False)
    prepared = prepare_data(Preparation(tmp_path / "list.csv", tmp_path / "out", held_out=0.2, user="owner"))
    assert not shared_by_halves([entry.user for entry in prepared.manifests[1].entries])


@pytest.mark.parametrize("steps", [1_000, 3], ids=["fractions", "whole numbers"])
def test_copies_are_on_one_side(divide, steps):
    rows = (patients() * steps).round().iloc[np.arange(960) % 80]
    training, held_out = divide(rows)
    assert training.merge(held_out).empty
    assert len(held_out) == pytest.approx(192, abs=24)


def test_patients_who_visit_several_clinics_are_on_one_side(divide):
    rows = visits().assign(clinic=[f"c{number % 8}" for number in range(960)])
    training, held_out = divide(rows, user="clinic")
    assert (training.patient_id.nunique(), held_out.patient_id.nunique()) == (64, 16)


def test_clinics_that_number_their_own_patients_are_held_out_whole(divide):
    rows = patients(960).assign(patient_id=np.arange(960) % 96, clinic=[f"c{number // 96}" for number in range(960)])
    assert [side.clinic.nunique() for side in divide(rows, user="clinic")] == [8, 2]


def test_repeated_measurements_show_their_animal_under_any_header(divide):
    rows = visits().rename(columns={"patient_id": "chick"}).assign(day=np.arange(960) % 12)
    assert [side.chick.nunique() for side in divide(rows)] == [64, 16]


def test_copies_with_other_dates_are_on_one_side_unless_their_labels_change(divide):
    rows = patients().iloc[np.arange(960) % 80].assign(exported=pd.date_range("2020-01-01", periods=960))
    assert [len(side.drop_duplicates([*"abcd"])) for side in divide(rows)] == [64, 16]
    training, _ = divide(rows.assign(label=patients(960).label.to_numpy()))
    assert len(training.drop_duplicates([*"abcd"])) == 80


def test_a_code_is_no_class_and_a_lettered_stage_is_a_category(tmp_path):
    number = np.arange(200)
    rows = patients(200).assign(
        label=np.where(number < 10, -99, number % 2),
        stage=np.where(number % 20 == 1, "2a", (1 + number % 4).astype(str)),
    )
    rows.to_csv(tmp_path / "rows.csv", index=False)
    table = prepare_data(Preparation(tmp_path / "rows.csv", tmp_path / "out")).manifests[0].table
    assert table.label.classes == ("0", "1")
    assert table.columns[-1].categories == ("1", "2", "2a", "3", "4")


def test_rows_that_are_equal_by_chance_are_divided(divide):
    random = np.random.default_rng(0)
    levels = {"sex": [*"fm"], "deck": [*"ABCD"], "port": [*"XYZ"], "label": [0, 1]}
    training, held_out = divide(pd.DataFrame({name: random.choice(values, 2_000) for name, values in levels.items()}))
    assert (len(training), len(held_out), len(held_out.drop_duplicates())) == (1_600, 400, 48)


def test_a_label_that_names_the_person_has_each_on_both_sides(divide):
    training, held_out = divide(visits().drop(columns="label"), label="patient_id", predict="classes")
    assert training.patient_id.nunique() == held_out.patient_id.nunique() == 80


def test_a_second_table_loses_the_rows_and_the_persons_of_the_first(divide):
    assert [*divide(patients()[:60], patients()[50:])[1].index.sort_values()] == [*range(60, 80)]
    first, later = visits()[::2], visits()[1::2]
    assert {*divide(first[first.patient_id < 70], later)[1].patient_id} == {*range(70, 80)}
    with pytest.raises(PreparationError, match="all test examples share their patient_id"):
        divide(first, later)
    assert len(divide(first, later, split="within-users")[1]) == 480


def test_a_second_table_keeps_the_few_rows_that_chance_repeats(divide):
    rows = patients(600).assign(a=lambda rows: rows.a.round(2), b=lambda rows: rows.b > 0)[["a", "b", "label"]]
    assert len(divide(rows[:300], rows[300:])[1]) == 300


def test_equal_photos_are_on_one_side(tmp_path):
    for number in range(60):
        pixels = np.random.default_rng(number % 20).integers(0, 256, (8, 8, 3), np.uint8)
        (folder := tmp_path / "photos" / "ab"[number % 2]).mkdir(parents=True, exist_ok=True)
        Image.fromarray(pixels).save(folder / f"{number}.png")
    datasets = prepare_data(Preparation(tmp_path / "photos", tmp_path / "out", held_out=0.2)).datasets
    assert [len({image.tobytes() for image in dataset.images}) for dataset in datasets] == [16, 4]
    assert [*map(len, datasets)] == [48, 12]


def test_copies_join_persons_unless_that_chains_them_all():
    persons = groups_of(np.arange(100) // 2)
    assert Related(groups_of([0, 1, 1, *range(3, 100)]), persons).groups[:6].tolist() == [0, 0, 0, 0, 4, 4]
    assert np.array_equal(Related(groups_of((np.arange(100) + 1) // 2), persons).groups, persons)


def test_a_fit_gets_all_training_rows(tmp_path):
    data = fedbus.prepare(patients(2_555), tmp_path / "data")
    settings = {"sources": {"data": str(data.folder / "users"), "model": "linear"}}
    config = RunPreparer().prepare(RunRequest.from_settings(settings)).config
    assert (data.summary.examples, config.users, config.images_per_user) == (2_044, 10, 205)


@pytest.mark.parametrize(("labeller", "users", "examples"), [("truth", "10", "28"), ("openai", "13", "20")])
def test_the_dashboard_offers_all_rows_of_an_upload_unless_labels_cost_money(labeller, users, examples, tmp_path):
    data = fedbus.prepare(patients(344), tmp_path / "data")
    upload = LabelledSources(artifacts=tmp_path / "model", users=data.folder / "users", labeller=labeller)
    values = {field.name: field.value for field in fields(upload)}
    assert (data.summary.examples, values["users"], values["images_per_user"]) == (275, users, examples)
