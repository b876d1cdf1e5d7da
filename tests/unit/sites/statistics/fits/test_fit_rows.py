"""Which rows a site keeps for an additive fit."""

import numpy as np
import pytest

from fedbus.sites.statistics.fits.reading import ReadRows
from fedbus.sites.statistics.fits.rows import guarded_rows
from fedbus.statistics.fits.formula import LABEL, Formula, Rows, Variable
from fedbus.statistics.fits.registry import fit_named

FORMULA = Formula(inputs=(Variable(name="age"),), label=Variable(name="ill", levels=("no", "yes")))


@pytest.mark.parametrize(
    ("training", "held_out", "kept", "is_changed"),
    [(10, 3, (10, 3), False), (9, 3, (0, 0), True), (0, 3, (0, 0), False)],
)
def test_a_rare_class_is_left_out_but_changes_the_label_only_if_training_rows_have_it(
    training: int, held_out: int, kept: tuple[int, int], is_changed: bool
) -> None:
    classes = np.concatenate([np.arange(300) < training, np.arange(100) < held_out]).astype(np.int32)
    rows = Rows.of_encoded(FORMULA, np.random.default_rng(0).normal(size=(400, 1)), label=classes)
    label = FORMULA.index_of(LABEL)
    guarded = guarded_rows(ReadRows(rows, 300, {label: classes}, {}, ()), fit_named("additive"), min_count=10)

    assert (guarded.training.labels.sum(), guarded.held_out.labels.sum()) == kept
    assert (label in guarded.merged) == is_changed
