from __future__ import annotations

import hashlib
import json
from collections.abc import Callable
from pathlib import Path

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from fedbus.bus.schemas.values import MAX_EXAMPLES_PER_USER
from fedbus.data.dataset import Dataset, DatasetManifest, ExampleEntry, load_dataset
from fedbus.data.errors import PartitionError
from fedbus.data.fashion_mnist import USERS
from fedbus.data.image_format import ImageFormat
from fedbus.data.partition import (
    Partition,
    by_folder,
    class_counts,
    dirichlet,
    iid,
    in_order,
    partition,
    pathological,
    shards,
)
from fedbus.data.partition_sizes import sizes_of

LABELS = np.random.default_rng(0).permutation(np.repeat(np.arange(10), 200))
SCHEMES: list[Callable[[int, int], Partition]] = [
    lambda users, each: in_order([each] * users),
    lambda users, each: iid(2_000, [each] * users, seed=1),
    lambda users, each: dirichlet(LABELS, [each] * users, alpha=0.3, seed=1),
    lambda users, each: pathological(LABELS, [each] * users, classes=2, seed=1),
    lambda users, each: shards(LABELS, [each] * users, shards_per_user=2, seed=1),
]
DIGESTS = [
    ("in-order", 100, 20, "9233ec07ba10ce29"),
    ("in-order", 7, 13, "8f1b148f9bb68dbe"),
    ("iid", 100, 20, "4c3f10332a50068f"),
    ("iid", 7, 13, "9b839baa1f108dcd"),
    ("dirichlet:0.3", 100, 20, "d913c03712290be4"),
    ("dirichlet:0.3", 7, 13, "0deb1b006f31a60d"),
    ("pathological:2", 100, 20, "10d1c68c13a50226"),
    ("pathological:2", 7, 13, "c54c21d33af22849"),
    ("pathological:3", 100, 20, "0fe9d99fcf486449"),
    ("pathological:3", 7, 13, "23cb1275757fd097"),
    ("shards:2", 100, 20, "f62b32936a184ee0"),
    ("dirichlet-split:0.3", 100, 20, "0e2046923b681b1b"),
    ("dirichlet:0.3+linear", 100, 20, "f7d9c5d0801415a1"),
    ("iid+power-law:1.5", 7, 13, "4ef5740fc71bbc87"),
    ("hsu:3", 100, 20, "0cc5dc76fb5635bd"),
    ("niid-dirichlet:0.5", 100, 20, "d9cfe4398262de78"),
    ("label-quantity:2", 100, 20, "0c4cfb07eb9c08bd"),
]
"""First digits of the SHA-256 of partitions as JSON. Partitions must not change, or a restarted run has other users."""
UNEQUAL = ("linear", "square", "exponential", "power-law:1.2")
SAMPLE = load_dataset(USERS, verify=False)


@pytest.mark.parametrize("scheme", SCHEMES)
@pytest.mark.parametrize(("users", "each"), [(100, 20), (4, 5), (1, 2_000), (7, 13)])
def test_users_have_the_requested_number_of_examples_without_overlap(
    scheme: Callable[[int, int], Partition], users: int, each: int
) -> None:
    found = scheme(users, each)
    assert [len(indices) for indices in found] == [each] * users
    flat = [index for indices in found for index in indices]
    assert len(set(flat)) == users * each
    assert min(flat) >= 0
    assert max(flat) < 2_000
    assert found == scheme(users, each)


@pytest.mark.parametrize("scheme", ["in-order", "iid", "dirichlet:0.3", "pathological:2", "shards:2", "iid+linear"])
def test_a_dataset_that_is_too_small_is_rejected_with_a_hint(scheme: str) -> None:
    with pytest.raises(PartitionError, match="need 2004") as caught:
        partition(SAMPLE, 3, 668, scheme, seed=0)
    assert caught.value.hint == "`examples_per_user=667` or `users=2` fits"
    owned = partition(SAMPLE, 3, 667, scheme, seed=0)
    assert sorted(index for indices in owned for index in indices) == [*range(2000)]
    assert partition(SAMPLE, 2, 667, scheme, seed=0)
    with pytest.raises(PartitionError, match="at least one user"):
        partition(SAMPLE, 0, 5, scheme, seed=0)


@pytest.mark.parametrize(("scheme", "users", "each", "digest"), DIGESTS)
def test_partitions_are_the_same_in_all_versions(scheme: str, users: int, each: int, digest: str) -> None:
    found = json.dumps(partition(SAMPLE, users, each, scheme, seed=5))
    assert hashlib.sha256(found.encode()).hexdigest()[:16] == digest


@pytest.mark.parametrize("sizes", UNEQUAL)
@pytest.mark.parametrize("mix", ["in-order", "iid", "dirichlet:0.3", "pathological:2", "shards:2"])
def test_unequal_sizes_have_the_requested_average(mix: str, sizes: str) -> None:
    found = partition(SAMPLE, 50, 40, f"{mix}+{sizes}", seed=0)
    numbers = [len(indices) for indices in found]
    assert numbers == sizes_of(50, 40, sizes)
    assert len({index for indices in found for index in indices}) == sum(numbers) == 2_000
    assert max(numbers) > 70 > 40 > min(numbers) >= 1
    assert numbers == sorted(numbers, reverse=sizes.startswith("power-law"))


@pytest.mark.parametrize("sizes", UNEQUAL)
@pytest.mark.parametrize(("users", "mean"), [(1, 1), (1, 1_000), (3, 1), (3, 999), (3, 1_000), (5_000, 7)])
def test_unequal_sizes_stay_within_their_bounds(users: int, mean: int, sizes: str) -> None:
    numbers = sizes_of(users, mean, sizes)
    assert (len(numbers), sum(numbers)) == (users, users * mean)
    assert 1 <= min(numbers) <= max(numbers) <= MAX_EXAMPLES_PER_USER


def test_sizes_follow_the_named_distribution() -> None:
    assert sizes_of(4, 10, "linear") == [4, 8, 12, 16]
    assert sizes_of(3, 14, "square") == [3, 12, 27]
    assert sizes_of(3, 11, "power-law:1") == [18, 9, 6]


@pytest.mark.parametrize("sizes", ["flat", "linear:2", "power-law", "power-law:0", "power-law:nan", "power-law:x", ""])
def test_unknown_and_impossible_sizes_are_rejected(sizes: str) -> None:
    with pytest.raises(PartitionError):
        partition(SAMPLE, 4, 5, f"iid+{sizes}", seed=0)
    with pytest.raises(PartitionError, match="1 to 50000 examples"):
        sizes_of(1, 50_001, "linear")


def test_with_two_shards_users_have_at_most_two_classes() -> None:
    counts = class_counts(shards(LABELS, [20] * 100, shards_per_user=2, seed=0), LABELS, 10)
    assert (counts.sum(axis=1) == 20).all()
    assert set((counts > 0).sum(axis=1)) <= {1, 2}
    with pytest.raises(PartitionError, match="21 shards"):
        shards(LABELS, [20], shards_per_user=21, seed=0)


@pytest.mark.parametrize("alpha", ["0.001", "0.3", "1000"])
def test_a_dirichlet_split_gives_users_unequal_numbers_and_at_least_one_example(alpha: str) -> None:
    found = partition(SAMPLE, 100, 20, f"dirichlet-split:{alpha}", seed=0)
    numbers = [len(indices) for indices in found]
    assert len({index for indices in found for index in indices}) == sum(numbers) == 2_000
    assert min(numbers) >= 1
    assert (max(numbers) > 40) == (alpha != "1000")


def test_a_dirichlet_split_that_exceeds_the_maximum_per_user_by_far_is_rejected(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("fedbus.data.partition.MAX_EXAMPLES_PER_USER", 1_000)
    # A few excess examples go to other users.
    assert max(map(len, partition(SAMPLE, 2, 1_000, "dirichlet-split:1000", seed=0))) == 1_000
    with pytest.raises(PartitionError, match="maximum of 1000 "):
        partition(SAMPLE, 2, 1_000, "dirichlet-split:0.001", seed=0)


def test_by_user_gives_each_user_the_examples_of_its_owners_up_to_the_maximum() -> None:
    owners = ("bo", "al", "bo", "cy", "bo")
    entries = tuple(ExampleEntry(id=str(at), source=f"row {at}", user=owner) for at, owner in enumerate(owners))
    dataset = Dataset(Path("nowhere"), DatasetManifest.model_construct(entries=entries, classes=()))
    assert partition(dataset, 3, 2, "by-user", seed=0) == [[1], [0, 2], [3]]
    assert partition(dataset, 2, 9, "by-user", seed=0) == [[1], [0, 2, 4]]
    assert partition(dataset, 2, 9, "by-user:2", seed=0) == [[1, 0, 2, 4], [3]]
    for users, scheme in ((4, "by-user"), (3, "by-user:2"), (1, "by-user:0"), (1, "by-user:x")):
        with pytest.raises(PartitionError):
            partition(dataset, users, 1, scheme, seed=0)
    with pytest.raises(PartitionError, match="determines the sizes itself"):
        partition(dataset, 2, 1, "by-user+linear", seed=0)
    with pytest.raises(PartitionError, match=r"train image 40000.*owner"):
        partition(SAMPLE, 2, 1, "by-user", seed=0)


def test_another_seed_gives_another_partition() -> None:
    assert iid(2_000, [5] * 4, seed=1) != iid(2_000, [5] * 4, seed=2)
    assert dirichlet(LABELS, [5] * 4, alpha=1, seed=1) != dirichlet(LABELS, [5] * 4, alpha=1, seed=2)
    assert pathological(LABELS, [5] * 4, classes=2, seed=1) != pathological(LABELS, [5] * 4, classes=2, seed=2)


def test_a_small_alpha_gives_few_classes_and_a_large_one_all() -> None:
    shown = [
        (class_counts(dirichlet(LABELS, [50] * 20, alpha=alpha, seed=0), LABELS, 10) > 0).sum(axis=1).mean()
        for alpha in (0.01, 0.3, 100.0)
    ]
    assert shown[0] < 3 < shown[1] < 8 < shown[2]


@pytest.mark.parametrize("classes", [1, 2, 4, 5, 10])
def test_a_pathological_partition_gives_each_user_exactly_the_requested_number_of_classes(classes: int) -> None:
    counts = class_counts(pathological(LABELS, [20] * 100, classes=classes, seed=3), LABELS, 10)
    assert set((counts > 0).sum(axis=1)) == {classes}
    assert set(counts[counts > 0].tolist()) == {20 // classes}


def test_numbers_per_class_differ_by_one_if_they_cannot_be_equal() -> None:
    counts = class_counts(pathological(LABELS, [20] * 50, classes=3, seed=3), LABELS, 10)
    assert set(counts[counts > 0].tolist()) == {6, 7}


def test_impossible_numbers_of_classes_are_rejected() -> None:
    with pytest.raises(PartitionError, match="cannot have 6 classes"):
        pathological(LABELS, [5] * 4, classes=6, seed=0)
    with pytest.raises(PartitionError, match="examples of 10 classes"):
        pathological(LABELS, [20] * 4, classes=11, seed=0)


def test_partitions_by_class_need_labels() -> None:
    for labels in (np.array([0, -1, 1]), np.array([], dtype=np.int64)):
        with pytest.raises(PartitionError):
            dirichlet(labels, [1], alpha=1, seed=0)


@pytest.mark.parametrize("alpha", [0.0, -1.0, float("nan")])
def test_alpha_must_be_positive(alpha: float) -> None:
    with pytest.raises(PartitionError, match="alpha"):
        dirichlet(LABELS, [5] * 4, alpha=alpha, seed=0)


def test_each_top_level_folder_is_a_user() -> None:
    assert by_folder(["bob/cat/1.png", "al/2.png", "bob/dog/3.png"]) == [[1], [0, 2]]
    with pytest.raises(PartitionError, match="not in a folder"):
        by_folder(["bob/1.png", "2.png"])


@given(st.lists(st.integers(0, 3), min_size=1, max_size=40), st.data())
def test_no_example_is_lost_or_repeated_with_skewed_classes(labels: list[int], data: st.DataObject) -> None:
    users = data.draw(st.integers(1, len(labels)))
    each = data.draw(st.integers(1, len(labels) // users))
    classes = data.draw(st.integers(1, min(each, len(set(labels)))))
    array = np.array(labels, dtype=np.int64)
    for found in (
        pathological(array, [each] * users, classes=classes, seed=0),
        dirichlet(array, [each] * users, alpha=0.1, seed=0),
    ):
        assert [len(indices) for indices in found] == [each] * users
        assert len({index for indices in found for index in indices}) == users * each


@pytest.mark.parametrize("scheme", ["in-order", "iid", "dirichlet:0.3", "pathological:2"])
def test_schemes_are_selected_by_name(scheme: str) -> None:
    assert len(partition(load_dataset(USERS, verify=False), 100, 20, scheme, seed=0)) == 100


@pytest.mark.parametrize("scheme", ["", "random", "iid:3", "dirichlet", "dirichlet:x", "pathological:1.5"])
def test_the_error_for_an_unknown_scheme_lists_all_schemes(scheme: str) -> None:
    with pytest.raises(PartitionError) as caught:
        partition(load_dataset(USERS, verify=False), 4, 5, scheme, seed=0)
    assert "pathological:CLASSES" in caught.value.hint


def test_by_folder_gives_each_user_the_first_images_of_a_folder_of_any_size() -> None:
    sources = ["a/cat/1", "a/cat/2", "a/dog/3", "b/dog/1", "c/cat/1", "c/dog/2"]
    manifest = DatasetManifest.model_construct(
        images=tuple(ExampleEntry(id=source, source=source) for source in sources),
        classes=(),
        image=ImageFormat(size=1, channels=1),
    )
    dataset = Dataset(Path("nowhere"), manifest)
    assert partition(dataset, 3, 2, "by-folder", seed=0) == [[0, 1], [3], [4, 5]]
    assert partition(dataset, 2, 1_000, "by-folder", seed=0) == [[0, 1, 2], [3]]
    with pytest.raises(PartitionError, match="3 users, not 4") as caught:
        partition(dataset, 4, 3, "by-folder", seed=0)
    assert caught.value.hint.startswith("`users=3` fits; ")


@pytest.mark.parametrize("scheme", ["dirichlet:0.3", "pathological:2"])
def test_the_error_of_a_partition_by_class_lists_examples_without_a_label(scheme: str) -> None:
    sample = load_dataset(USERS)
    first = sample.manifest.entries[0].model_copy(update={"label": None, "source": "cats/x.png"})
    manifest = sample.manifest.model_copy(update={"entries": (first, *sample.manifest.entries[1:])})
    with pytest.raises(PartitionError, match=r"these have none: cats/x\.png"):
        partition(Dataset(USERS, manifest), 4, 5, scheme, seed=0)
