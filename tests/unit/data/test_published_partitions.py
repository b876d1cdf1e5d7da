from __future__ import annotations

import numpy as np
import pytest

from fedbus.data.errors import PartitionError
from fedbus.data.partition import NIID_MINIMUM, Partition, class_counts, dirichlet, hsu, label_quantity, niid_dirichlet

LABELS = np.random.default_rng(0).permutation(np.repeat(np.arange(10), 600))
"""As many classes as Fashion-MNIST, and a tenth of its examples."""


def counts_of(partition: Partition) -> np.ndarray:
    """Check that no example is given twice, and count the examples of each class for each user."""
    assert len({index for own in partition for index in own}) == sum(map(len, partition))
    return class_counts(partition, LABELS, 10)


def test_the_alpha_of_hsu_is_ten_times_the_one_of_dirichlet_with_ten_classes() -> None:
    """The mean of the sum of squared shares of Dirichlet(a, …, a) with k classes is (a + 1) / (k * a + 1)."""
    few = [[20] * 100]
    for partition, each in ((hsu(LABELS, *few, alpha=1, seed=0), 0.1), (dirichlet(LABELS, *few, alpha=1, seed=0), 1.0)):
        shares = counts_of(partition) / 20
        expected = (each + 1) / (10 * each + 1)
        # Drawing 20 examples adds (1 - expected) / 20 to the mean of the squares.
        assert (shares**2).sum(axis=1).mean() == pytest.approx(expected + (1 - expected) / 20, abs=0.06)


def test_users_of_hsu_have_equal_numbers_and_use_the_whole_dataset() -> None:
    assert counts_of(hsu(LABELS, [600] * 10, alpha=0.01, seed=1)).sum(axis=1).tolist() == [600] * 10


@pytest.mark.parametrize("alpha", [0.1, 0.5, 100])
def test_niid_dirichlet_uses_all_examples_and_limits_the_sizes(alpha: float) -> None:
    sizes = counts_of(niid_dirichlet(LABELS, 10, 600, alpha=alpha, seed=1)).sum(axis=1)
    assert sizes.sum() == 6_000
    # A user below the average can get one more class in full.
    assert NIID_MINIMUM <= sizes.min() <= sizes.max() < 1_200


def test_niid_dirichlet_gives_up_if_the_minimum_is_hardly_possible(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("fedbus.data.partition._MAX_DRAWS", 20)
    with pytest.raises(PartitionError, match="fewer than 10 examples"):
        niid_dirichlet(LABELS, 100, 10, alpha=0.5, seed=0)
    with pytest.raises(PartitionError, match="cannot be 9"):
        niid_dirichlet(LABELS, 100, 9, alpha=0.5, seed=0)


@pytest.mark.parametrize("classes", [1, 2, 3, 10])
def test_label_quantity_splits_each_class_equally_among_its_users(classes: int) -> None:
    counts = counts_of(label_quantity(LABELS, 20, 300, classes=classes, seed=1))
    assert set((counts > 0).sum(axis=1).tolist()) == {classes}
    assert counts.sum() == 6_000
    assert all(counts[user, user % 10] for user in range(20))
    for of_class in counts.T:
        assert np.ptp(of_class[of_class > 0]) <= 1


def test_label_quantity_leaves_out_classes_that_no_user_has() -> None:
    assert counts_of(label_quantity(LABELS, 2, 3_000, classes=1, seed=1))[:, :3].tolist() == [[600, 0, 0], [0, 600, 0]]


@pytest.mark.parametrize("classes", [0, 11])
def test_label_quantity_rejects_impossible_numbers_of_classes(classes: int) -> None:
    with pytest.raises(PartitionError, match=f"cannot have {classes} of 10 classes"):
        label_quantity(LABELS, 10, 600, classes=classes, seed=0)


def test_a_user_without_examples_is_an_error() -> None:
    with pytest.raises(PartitionError, match="would have no examples"):
        label_quantity(LABELS[:50], 50, 1, classes=1, seed=0)


def test_a_user_cannot_exceed_the_maximum(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("fedbus.data.partition.MAX_EXAMPLES_PER_USER", 500)
    for found in (niid_dirichlet, label_quantity):
        with pytest.raises(PartitionError, match="the maximum is 500"):
            found(LABELS, 10, 500, **({"alpha": 0.5} if found is niid_dirichlet else {"classes": 2}), seed=0)
