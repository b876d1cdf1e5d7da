"""Which examples a site holds out, also after its data or its version have changed, and what it then reports."""

from __future__ import annotations

import json
import shutil
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

import fedbus
from fedbus.agents.core.learning.scores import halves_of
from fedbus.agents.core.schemas.events import UserJoined
from fedbus.data.preparing.options import Preparation
from fedbus.data.sites.reading import open_source
from fedbus.data.sites.split import halves_by_content
from fedbus.data.sites.split_rule import Split
from fedbus.preparing.datasets.from_files import prepare_data
from fedbus.runs.views.real_user import RealUserView, doubts_of_users
from fedbus.sites.examples.doubts import doubts_of
from fedbus.sites.examples.site_data import read_site_examples
from fedbus.sites.examples.split_history import choose_split, keep_split
from fedbus.sites.learner import SiteRun, SiteSetup
from fedbus.sites.process.migration import migrate
from tests.support.builders import ANY_REF
from tests.unit.sites.examples.test_site_data import SCHEMA, agree, code_run, own_folder, patients, photos, site

__all__ = ["own_folder"]
SENT = Path("sent.jsonl")
UNTRAINED = "0" * 64


def sides(setup: SiteSetup, run: SiteRun | None = None) -> list[set[bytes]]:
    """Return the training examples, and both halves of the held-out ones."""
    examples = read_site_examples(replace(setup, min_count=1), run or code_run())
    held_out = examples.held_out.examples
    parts = [examples.training.examples, *(held_out[half] for half in examples.halves)]
    return [{example.tobytes() for example in part} for part in parts]


def assert_same_sides(before: list[set[bytes]], after: list[set[bytes]], lost: int) -> None:
    assert all(new <= old for old, new in zip(before, after, strict=True))
    assert sum(map(len, before)) - sum(map(len, after)) == lost


def numbered(rows: pd.DataFrame) -> pd.DataFrame:
    numbers = np.arange(1, len(rows) + 1)
    return rows.assign(lfd=numbers, code=[f"P{number:04}" for number in numbers])


ROWS = patients().assign(smokes=["yes", "no"] * 100, seen=pd.date_range("2020-01-13", periods=200).strftime("%Y-%m-%d"))
GERMAN = {"smokes": ["ja", "nein"] * 100, "seen": pd.to_datetime(ROWS.seen).dt.strftime("%d.%m.%Y")}


@pytest.mark.parametrize(
    ("changed", "lost"),
    [
        (numbered(ROWS.drop(index=2)), 1),
        (numbered(ROWS).drop(index=[2, 50, 51]), 3),
        (numbered(ROWS.sort_values("chol")), 0),
        (pd.concat([numbered(ROWS), numbered(ROWS)[:90]]), 0),
        (numbered(ROWS.assign(ward=ROWS.ward.str.upper(), **GERMAN)).iloc[:, ::-1].rename(columns=str.title), 0),
    ],
    ids=["renumbered", "deleted", "sorted", "copied", "rewritten"],
)
def test_no_other_row_changes_its_side_or_its_half(changed: pd.DataFrame, lost: int) -> None:
    agree(lyon := site("lyon", numbered(ROWS)))
    changed.to_csv("other.csv", sep=";", decimal=",", index=False)
    assert_same_sides(sides(lyon), sides(SiteSetup(Path("other.csv"))), lost)


def test_equal_rows_stay_together_and_a_fifth_is_held_out() -> None:
    rows = patients(count=1_000)
    agree(lyon := site("lyon", numbered(pd.concat([rows, rows]))))
    training, selection, report = sides(lyon)
    assert len(training | selection | report) == len(training) + len(selection) + len(report) == 1_000
    assert (len(selection), len(report)) == pytest.approx((100, 100), abs=30)


def test_photos_keep_their_sides_under_other_names() -> None:
    agree(lyon := photos("lyon", "green", "red"), label=None)
    before = sides(lyon)
    Path("lyon/green/Zebulon-0.png").unlink()
    for number, path in enumerate(sorted(Path("lyon").glob("*/*"), reverse=True)):
        path.rename(path.with_name(f"{number}.png"))
    assert_same_sides(before, sides(lyon), 1)


def test_texts_and_prepared_rows_keep_their_sides() -> None:
    texts = pd.DataFrame({"text": [f"visit number {number}" for number in range(100)], "label": ["glad", "sad"] * 50})
    agree(lyon := site("lyon", texts), label=None)
    before = sides(lyon)
    assert_same_sides(before, sides(site("lyon", texts[:0:-1])), 1)
    agree(site("lyon", ROWS))
    for name, rows in {"all": ROWS, "fewer": ROWS[:0:-1]}.items():
        prepare_data(Preparation(site("lyon", rows).data, Path(name), like=SCHEMA))
    assert_same_sides(sides(SiteSetup(Path("all"))), sides(SiteSetup(Path("fewer"))), 1)


def test_the_paragraphs_of_a_running_text_keep_their_sides() -> None:
    def held_out(count: int) -> set[str]:
        Path("lyon.txt").write_text("".join(f"This is tale {number}.\nIt ends well.\n\n" for number in range(count)))
        with open_source(Path("lyon.txt"), None, (), lambda sentence: None) as source:
            (text,) = source.divided(Split()).parts()[1].values()
        return {*text.strip().split("\n\n")}

    assert set() < held_out(100) < held_out(200)


@pytest.mark.parametrize("count", [5, 6, 9, 22])
def test_a_tiny_site_uses_all_its_rows(count: int) -> None:
    agree(site("lyon", patients()))
    for tiny in (patients(count=count), patients()[:1].loc[[0] * count]):
        examples = read_site_examples(site("tiny", tiny, min_count=1), code_run())
        assert len(examples.training.labels) + len(examples.held_out.labels) == count
        assert len(examples.training.labels) > 0


def opened(name: str, base: str = UNTRAINED, *, began_earlier: bool = False) -> SiteRun:
    """Return a run as the site opens it. An earlier version may have left its work folder."""
    run = code_run()
    started = run.started.model_copy(update={"run": name, "base_model": ANY_REF.model_copy(update={"sha256": base})})
    work = Path(name, f".work-{name}{base[0]}")
    if began_earlier:
        work.mkdir(parents=True)
        migrate(Path())
    split_file = choose_split(SENT, work, started, UNTRAINED)
    work.mkdir(parents=True, exist_ok=True)
    return replace(run, started=started, folder=work, split_file=split_file)


def scored(name: str, *models: str, year: int | None = None) -> None:
    time = datetime(year, 1, 1, tzinfo=UTC) if year else datetime.now(UTC)
    with SENT.open("a") as log:
        for number, model in enumerate(models):
            message = {"event": {"run": name, "round": number, "model": model}}
            print(json.dumps({"time": time.isoformat(), "to": "/site/evaluations", "message": message}), file=log)
        print('{"time": "2020-01-01", "to": "/site/evaluations", "mess', file=log)


def released_sides(rows: pd.DataFrame) -> list[set[bytes]]:
    """Return the sides that 09d6d0dc chose."""
    order = np.argsort(np.random.PCG64(1).random_raw(len(rows)), kind="stable")
    training, held_out = np.split(order, [len(rows) - len(rows) // 5])
    parts = [training, *(held_out[half] for half in halves_of(len(held_out)))]
    return [set.union(*sides(site("part", rows.iloc[part]))) for part in parts]


def test_a_run_of_an_earlier_version_keeps_its_split_and_passes_it_on() -> None:
    agree(lyon := site("lyon", ROWS))
    by_position, by_content = released_sides(ROWS), sides(lyon)
    assert by_position != by_content
    scored("old", UNTRAINED, "1" * 64, year=2020)
    assert sides(lyon, opened("open", began_earlier=True)) == by_position
    assert sides(lyon, opened("unscored", "9" * 64)) == by_position
    assert sides(lyon, opened("next", "1" * 64)) == by_position
    scored("next", "1" * 64, "2" * 64)
    shutil.rmtree("next")

    # A new run has the same untrained model, and even the name of the earlier one.
    assert sides(lyon, opened("old")) == by_content
    scored("old", UNTRAINED, "3" * 64)
    assert sides(lyon, opened("after-new", "3" * 64)) == by_content
    assert sides(lyon, opened("after-old", "1" * 64)) == by_position

    training, *halves = sides(site("lyon", ROWS[:0:-1]), opened("third", "2" * 64))
    assert_same_sides([by_position[0], set.union(*by_position[1:])], [training, set.union(*halves)], 1)


def test_a_run_keeps_its_split_if_the_site_adds_or_hides_another_column() -> None:
    agree(site("lyon", ROWS))
    rows = ROWS.assign(bed=np.arange(200) % 7)
    before = sides(site("lyon", rows), run := opened("study"))
    assert sides(site("lyon", rows.assign(floor=rows.bed % 2), without=("bed",)), run) == before


NOTES = [f"Mrs Meier came back on day {day}, and felt better than before" for day in range(200)]


@pytest.mark.parametrize(
    "edited",
    [ROWS, ROWS.assign(notes=[note.replace("Meier", "X") for note in NOTES]), ROWS.assign(remarks=NOTES)],
    ids=["dropped", "anonymised", "renamed"],
)
def test_a_continued_run_keeps_its_sides_if_a_column_that_the_model_lacks_changes(edited: pd.DataFrame) -> None:
    agree(lyon := site("lyon", ROWS.assign(notes=NOTES)))
    before = sides(lyon, opened("first"))
    scored("first", UNTRAINED, "1" * 64)
    assert sides(site("lyon", edited), opened("second", "1" * 64)) == before


def doubts(setup: SiteSetup, run: SiteRun) -> tuple[str, ...]:
    read_site_examples(setup, run)
    return doubts_of(setup, run)


def test_a_site_reports_that_its_data_have_changed_but_not_that_they_were_sorted() -> None:
    rows = patients().assign(ill=[0, 1] * 100)
    agree(lyon := site("lyon", rows))
    assert doubts(lyon, run := opened("study")) == doubts(site("lyon", rows[::-1]), run) == ()
    assert doubts(site("lyon", rows.replace({rows.age[0]: 50})), run) == ("changed_data",)
    assert doubts(site("lyon", rows), run) == ("changed_data",)


def test_a_changed_file_of_own_code_is_reported() -> None:
    agree(lyon := site("lyon", ROWS, code="study.py"))
    assert doubts_of(lyon, run := opened("study")) == doubts_of(lyon, run) == ()
    assert doubts_of(site("lyon", ROWS[1:], code="study.py"), run) == ("changed_data",)


def visits(count: int, first: int = 0) -> pd.DataFrame:
    """Return some visits of each of 100 patients, who have an age of their own."""
    people = patients(count=100).assign(age=20 + np.arange(100) / 2, patient_id=np.arange(100) + 500)
    return pd.concat([people.assign(chol=people.chol + visit) for visit in range(first, count)])


def ages(setup: SiteSetup, run: SiteRun) -> list[set[float]]:
    """Return the encoded ages on each side."""
    examples = read_site_examples(replace(setup, min_count=1), run)
    return [{*part.examples[:, 0].tolist()} for part in (examples.training, examples.held_out)]


def test_a_patient_stays_on_one_side_with_further_visits_and_another_id() -> None:
    agree(lyon := site("lyon", visits(3)))
    trained, held_out = ages(lyon, run := opened("study"))
    assert len(trained) + len(held_out) == 100
    assert 10 < len(held_out) < 30
    assert ages(site("lyon", visits(5)), opened("other")) == [trained, held_out]
    renumbered = visits(5).assign(patient_id=lambda rows: rows.patient_id + 1_000)
    assert ages(site("lyon", renumbered), run) == [trained, held_out]


def test_the_halves_share_no_patient_and_each_has_the_minimum() -> None:
    agree(lyon := site("lyon", visits(3)))
    examples = read_site_examples(replace(lyon, min_count=7), opened("study"))
    selection, report = ({*examples.held_out_persons.indices[half]} for half in examples.halves)
    assert not selection & report
    assert min(len(selection), len(report)) >= 7


def test_a_stored_split_by_rows_stays_as_it_is() -> None:
    agree(lyon := site("lyon", visits(3)))
    keep_split(run := opened("study"), Split(columns=("age", "chol")))
    trained, held_out = ages(lyon, run)
    assert trained & held_out
    assert ages(lyon, run) == [trained, held_out]


def test_copies_with_other_remarks_stay_together() -> None:
    agree(site("lyon", patients()))
    copies = pd.concat([patients().assign(notes=[f"{note} {copy}" for note in NOTES]) for copy in "abc"])
    lyon = site("lyon", copies)
    training, *halves = sides(lyon)
    assert len(training) + len(set.union(*halves)) == 200
    assert 140 < len(training) < 180
    assert "copies" not in doubts(lyon, opened("study"))


def test_a_table_with_few_possible_rows_holds_out_a_fifth_of_each() -> None:
    rows = pd.DataFrame([(smokes, ward, ill) for smokes in (0, 1) for ward in "AB" for ill in (0, 1)] * 50)
    agree(lyon := site("lyon", rows.set_axis(["smokes", "ward", "ill"], axis=1)))
    examples = read_site_examples(lyon, code_run())
    assert np.bincount(examples.held_out.labels).tolist() == [40, 40]
    assert [len(side) for side in sides(lyon)] == [4, 4, 4]


def test_persons_who_are_only_suspected_reach_the_coordinator_as_a_code() -> None:
    people = patients().assign(ill=np.random.default_rng(0).integers(0, 2, 200), Akte=range(200))[:50]
    people = people.rename(columns={"age": "weight"})
    agree(lyon := site("lyon", pd.concat([people.assign(chol=people.chol + visit) for visit in range(4)])))
    assert "persons" in doubts(lyon, opened("study"))
    assert doubts(replace(lyon, keeps_scores=True), opened("quiet")) == ()

    Path("study.py").write_text(
        "import numpy\ndef initial(): return {'w': numpy.zeros(1)}\n"
        "def train(parameters, task): return parameters + 1\n"
    )
    run = fedbus.simulate(sites={"lyon": "lyon.csv"}, like=SCHEMA, code="study.py", rounds=1)
    assert "lyon: the same persons are in its training data and its test data" in " ".join(run.report().warnings)


def test_the_coordinator_keeps_doubts_and_sees_changes_that_a_site_has_missed() -> None:
    view = RealUserView("lyon")
    view.fold(UserJoined(run="study", user="lyon", examples=800, doubts=("persons",)))
    view.fold(UserJoined(run="study", user="lyon", problem="failed"))
    assert view.doubts == {"persons"}
    view.fold(UserJoined(run="study", user="lyon", examples=799))
    changed, persons = doubts_of_users([view])
    assert changed.startswith("lyon: its data have changed during the run")
    assert persons.startswith("lyon: the same persons")


@pytest.mark.parametrize(("first_key", "sizes"), [(0, [20, 10]), (1 << 63, [10, 20])])
def test_each_half_gets_the_minimum_although_all_keys_lie_on_one_side(first_key, sizes):
    keys = np.arange(30, dtype=np.uint64) + np.uint64(first_key)
    assert [len(half) for half in halves_by_content(keys, 10)] == sizes
