"""Holding out whole users."""

from collections import Counter

import numpy as np
import pytest

import fedbus
from fedbus.data.dataset import load_dataset
from fedbus.data.errors import PreparationError
from fedbus.data.example_groups import Related, groups_of
from fedbus.data.formats.table_files import read_table
from fedbus.data.owner_groups import counts_of, folds_of
from fedbus.data.preparing.options import Preparation
from fedbus.data.splits import Splitter
from fedbus.data.tables.content import Contents
from fedbus.data.tables.notation import Notation
from fedbus.data.tables.origin import Origin
from fedbus.preparing.datasets.from_files import prepare_data
from fedbus.requests.data_defaults import users_in, without_held_out
from tests.unit.data.pictures import picture, save

PATIENTS = [(f"patient{number}", ("no", "yes")[number % 2]) for number in range(10)]


def split(people, share=0.2, seed=0, how=None):
    """Split examples that are given as (user, class, number). Return the pairs of both parts, and the notes."""
    pairs = [(user, label) for user, label, count in people for _ in range(count)]
    notes = []
    parts = Splitter(share, seed, how, notes.append).indices(*zip(*pairs, strict=True))
    assert sorted(parts[0] + parts[1]) == list(range(len(pairs)))
    return [pairs[at] for at in parts[0]], [pairs[at] for at in parts[1]], " ".join(notes)


def users(pairs):
    return {user for user, _ in pairs}


def test_both_parts_of_a_split_have_at_least_one_example():
    for share in (0.001, 0.999):
        assert [len(part) for part in split([(None, "a", 2)], share)[:2]] == [1, 1]
    with pytest.raises(PreparationError, match="cannot be split"):
        split([(None, "a", 1)])


def test_held_out_users_have_the_share_of_each_class_and_depend_on_the_seed():
    people = [(f"p{number}", "ill" if number < 10 else "well", 20) for number in range(60)]
    chosen = set()
    for seed in range(5):
        training, held_out, notes = split(people, seed=seed)
        assert not users(training) & users(held_out)
        assert Counter(label for _, label in held_out) == {"ill": 40, "well": 200}
        assert "held out 12 of 60 users with all their examples, 20% of the data" in notes
        chosen.add(frozenset(users(held_out)))
    assert len(chosen) == 5
    assert users(split(people[::-1], seed=4)[1]) == users(held_out)


@pytest.mark.parametrize("seed", range(5))
def test_a_user_with_most_of_the_data_trains(seed):
    people = [(f"p{n}", label, 900 if n == 0 else 5) for n in range(6) for label in "ab"]
    training, held_out, notes = split(people, seed=seed)
    assert "p0" in users(training) - users(held_out)
    assert "3% of the data" in notes


@pytest.mark.parametrize("seed", range(5))
def test_five_users_with_one_class_each_give_both_classes_to_both_parts(seed):
    for part in split([(*patient, 10) for patient in PATIENTS[:5]], 0.1, seed)[:2]:
        assert {label for _, label in part} == {"no", "yes"}


def test_the_only_user_of_a_class_trains():
    training, _, notes = split([*((*patient, 10) for patient in PATIENTS), ("single", "rare", 10)])
    assert ("single", "rare") in training
    assert "too few users have these classes to hold out one of them: rare" in notes


def test_users_who_are_the_classes_stay_in_both_parts():
    people = [(f"p{number}", f"face{number}", 30) for number in range(6)]
    training, held_out, notes = split(people)
    assert users(held_out) <= users(training)
    assert "each one is the only user with some class" in notes
    with pytest.raises(PreparationError, match=r"no user.*held out"):
        split(people, how="by-user")


def test_four_users_are_held_out_whole_only_on_request():
    people = [(user, label, 20) for user in "abcd" for label in "xy"]
    _, held_out, notes = split(people)
    assert users(held_out) == set("abcd")
    assert "only 4 users, and the same users are in both parts" in notes
    assert "--split by-user" in notes
    assert len(users(split(people, how="by-user")[1])) == 1
    with pytest.raises(PreparationError, match="two users"):
        split([(None, "a", 9)], how="by-user")


def test_folds_have_each_user_once_and_equal_classes():
    counts = counts_of(*zip(*(PATIENTS * 3), strict=True))
    folds = folds_of(counts, 5, seed=0)
    assert [sorted(dict(PATIENTS)[user] for user in fold) for fold in folds] == [["no", "yes"]] * 5
    assert set().union(*folds) == set(dict(PATIENTS))
    assert [len(fold) for fold in folds_of(counts, 10, seed=0)] == [1] * 10


def table(path, header, row, patients=PATIENTS):
    path.parent.mkdir(exist_ok=True)
    lines = [row(user, label, 7 * at + int(user[-1]) ** 2) for user, label in patients for at in range(6)]
    path.write_text("\n".join([header, *lines]) + "\n")
    return path


def rows(folder):
    source = table(folder / "t.csv", "patient,size,ill", lambda user, label, value: f"{user},{value}.5,{label}")
    return source, {"label": "ill", "user": "patient"}


def targets(folder):
    source = table(folder / "t.csv", "patient,size,dose", lambda user, _, value: f"{user},{value % 9}.5,{value}.25")
    return source, {"label": "dose", "user": "patient", "predict": "quantity"}


def tables(folder):
    for patient in PATIENTS:
        table(folder / "in" / f"{patient[0]}.csv", "size,ill", lambda _, label, value: f"{value}.5,{label}", [patient])
    return folder / "in", {"label": "ill"}


def photos(folder):
    for number, (user, label) in enumerate(PATIENTS):
        for at in range(6):
            save(picture(6 * number + at), folder / "in" / label / user / f"{at}.png")
    return folder / "in", {}


def named_photos(folder):
    photos(folder)
    named = table(
        folder / "t.csv", "who,file,ill", lambda user, label, value: f"{user},in/{label}/{user}/0.png,{label}"
    )
    lines = named.read_text().splitlines()
    named.write_text("\n".join(line.replace("0.png", f"{at % 6}.png") for at, line in enumerate(lines)))
    return named, {"label": "ill", "user": "who"}


def arrays(folder):
    who, ill = zip(*PATIENTS * 6, strict=True)
    np.savez(folder / "t.npz", x=np.random.default_rng(0).normal(size=(60, 3)), y=ill, who=who)
    return folder / "t.npz", {"user": "who"}


def pixels(folder):
    who, ill = zip(*PATIENTS * 6, strict=True)
    np.savez(folder / "t.npz", x=np.random.default_rng(0).integers(0, 256, (60, 28, 28), np.uint8), y=ill, who=who)
    return folder / "t.npz", {"user": "who"}


def texts(folder):
    source = table(folder / "t.csv", "who,note,ill", lambda user, label, value: f"{user},feels like {value},{label}")
    return source, {"label": "ill", "user": "who", "text": "note"}


def speakers(folder):
    source = table(folder / "play.txt", "", lambda user, _, value: f"{user}:\nI have said this {value} times before.")
    return source, {"user_pattern": "(patient.):", "tokens": 8}


@pytest.mark.parametrize("write", [rows, targets, tables, photos, named_photos, arrays, pixels, texts, speakers])
@pytest.mark.usefixtures("shared_reader")
def test_every_source_with_users_holds_out_whole_ones(write, tmp_path):
    source, options = write(tmp_path)
    data = fedbus.prepare(source, tmp_path / "out", **options)
    training, held_out = (load_dataset(data.folder / part).manifest for part in ("users", "held_out"))
    assert (len(users_in(training)), len(users_in(held_out) - users_in(training))) == (8, 2)
    assert "held out 2 of 10 users" in repr(data)
    assert [without_held_out(asked, training, data.folder / "users") for asked in (7, 10, 11)] == [7, 8, 11]

    data = fedbus.prepare(source, tmp_path / "out", split="within-users", **options)
    training, held_out = (load_dataset(data.folder / part).manifest for part in ("users", "held_out"))
    assert len(users_in(training) & users_in(held_out)) > 2
    assert "the same users are in both parts" in repr(data)


def test_only_the_training_users_decide_the_scaling(tmp_path):
    source, options = rows(tmp_path)
    data = fedbus.prepare(source, tmp_path / "out", **options)
    values = load_dataset(data.folder / "users").examples
    assert np.allclose([values.mean(), values.std()], [0, 1], atol=1e-5)


def test_a_separate_source_with_the_same_users_is_reported(tmp_path):
    source, options = rows(tmp_path)
    assert "10 of 10 held-out users" in repr(fedbus.prepare(source, tmp_path / "out", held_out=source, **options))
    with pytest.raises(PreparationError, match=r"--split.*fraction"):
        prepare_data(Preparation(source, tmp_path / "out", split="by-user"))


def test_a_column_of_persons_is_held_out_whole_and_is_no_input(tmp_path):
    source, _ = rows(tmp_path)
    data = fedbus.prepare(source, label="ill")
    assert "the test set has only new values of patient" in str(data)
    assert not [found for found in data.summary.findings if "patient" in found.evidence]


@pytest.mark.parametrize("share", [0.2, 0.8])
def test_both_parts_have_every_class_with_several_examples(share):
    training, held_out, _ = split([(None, f"s{number}", 10) for number in range(40)], share)
    assert (len(held_out), len(set(held_out)), len(set(training))) == (400 * share, 40, 40)


@pytest.mark.parametrize("counts", [(1000,) * 10, (9997, 1, 2)])
def test_a_split_stays_random_if_its_classes_are_large_or_tiny(counts):
    labels = [str(label) for label, count in enumerate(counts) for _ in range(count)]
    order = np.random.default_rng(0).permutation(10_000).tolist()
    assert Splitter(0.1).indices([None] * 10_000, labels) == (order[1000:], order[:1000])


@pytest.mark.parametrize("seed", range(5))
@pytest.mark.parametrize(("counts", "expected"), [((40, 40, 40), [8, 8, 8]), ((152, 124, 68), [30, 25, 14])])
def test_a_small_test_set_has_the_shares_of_all_classes(counts, expected, seed):
    _, held_out, _ = split([(None, label, count) for label, count in zip("abc", counts, strict=True)], seed=seed)
    assert [held_out.count((None, label)) for label in "abc"] == expected


@pytest.mark.parametrize("seed", range(10))
@pytest.mark.parametrize("copies", [(2, 2), (2,) * 12, (7, 7, 6, 5, 5, 4), (13, 12)])
def test_copies_stay_on_one_side_and_skew_no_class(copies, seed):
    """Three classes have 40 examples each, and the last one has groups of this many copies."""
    labels = [label for label in "abc" for _ in range(40)]
    keys = [group for group, size in enumerate(copies) for _ in range(size)]
    groups = groups_of([*[None] * (120 - len(keys)), *keys])
    training, held_out = Splitter(0.2, seed).indices([None] * 120, labels, None, lambda: Related(groups))
    assert Counter(labels[index] for index in held_out) == {"a": 8, "b": 8, "c": 8}
    assert {*groups[training]}.isdisjoint(groups[held_out])


@pytest.mark.parametrize("seed", range(10))
def test_small_classes_are_held_out_in_proportion(seed):
    _, held_out, _ = split([(None, "fine", 2375), (None, "fraud", 50), (None, "theft", 75)], seed=seed)
    assert Counter(label for _, label in held_out) == {"fine": 475, "fraud": 10, "theft": 15}


def latest(share, column, owners, labels, origin=None):
    """Return the held-out examples in their order."""
    training, held_out = Splitter(share, latest=column).indices(owners, labels, origin)
    assert sorted(training + held_out) == list(range(len(labels)))
    return sorted(held_out)


@pytest.mark.parametrize(("share", "first_day"), [(0.01, 9), (0.2, 9), (0.3, 5), (0.5, 5), (0.6, 2), (0.99, 2)])
def test_the_latest_examples_are_cut_off_between_two_times_and_undated_ones_train(share, first_day, tmp_path):
    days = [30, 5, 1, 9, None, 5, 2, 1, 5, 2, 2]
    path = tmp_path / "t.csv"
    path.write_text("Seen,a\n" + "".join(f"2024-05-{day:02},7\n" if day else ",7\n" for day in days))
    # The first row is no example.
    origin = Origin(Contents(read_table(path), Notation()), np.arange(1, 11))
    late = [index for index, day in enumerate(days[1:]) if day and day >= first_day]
    assert latest(share, "seen", [None] * 10, ["x"] * 10, origin) == late
    with pytest.raises(PreparationError, match="the same a"):
        latest(share, "a", [None] * 10, ["x"] * 10, origin)


@pytest.mark.parametrize(
    ("owners", "labels", "late"),
    [
        ("............", "xyxyxyxyxyxy", [9, 10, 11]),
        ("............", "xxxxxxxxyyyy", [6, 7, 11]),
        ("............", "xxxyyyxxxyyy", [9, 10, 11]),
        ("aaaabbbbbbbb", "xyxyxyxyxyxy", [3, 10, 11]),
        ("aaaaaaaabbbb", "xxxxyyyyxxxx", [3, 7, 11]),
    ],
)
def test_the_latest_rows_are_those_of_each_user_and_of_each_sorted_class(owners, labels, late):
    assert latest(0.25, "row", [None if owner == "." else owner for owner in owners], labels) == late


@pytest.mark.parametrize("seed", range(12))
def test_no_example_is_lost_or_repeated_and_no_group_is_divided(seed):
    chance = np.random.default_rng(seed)
    count, share = int(chance.integers(150, 300)), chance.uniform(0.1, 0.5)
    labels = chance.choice(["a", "b", "c", None], count, p=[0.6, 0.2, 0.1, 0.1]).tolist()
    groups = groups_of(chance.integers(0, [count // 3, count, 50 * count][seed % 3], count).tolist())
    training, held_out = Splitter(share, seed).indices([None] * count, labels, None, lambda: Related(groups))
    assert sorted(training + held_out) == list(range(count))
    assert {*groups[training]}.isdisjoint(groups[held_out])
    assert len(held_out) / count == pytest.approx(share, abs=0.04)
    assert {labels[index] for index in training} & {labels[index] for index in held_out} >= {*"abc"}
