"""The table that describes the rows of a fit."""

import numpy as np
import pytest

from fedbus.statistics.fits.description import Description, Totals, VariableSums
from fedbus.statistics.fits.formula import MISSING, Formula, Variable


def test_the_lines_of_each_column_add_up_to_the_rows_that_were_used():
    age, ward = Variable(name="age", centre=50, spread=10), Variable(name="ward", levels=("north", "east", "south"))
    ill = Variable(name="ill", levels=("no", "yes"))
    # The counts of missing values include the four rows that are left out. The ages are 50, 60 and 70.
    tallies = (
        VariableSums(age, merging=0, missing=5, filled=3, total=3, squares=5, counts=np.zeros(0)),
        VariableSums(ward, merging=0, missing=1, filled=6, total=0, squares=0, counts=np.array([2, 0, 4])),
        VariableSums(ill, merging=0, missing=4, filled=6, total=0, squares=0, counts=np.array([5, 1])),
    )
    report = Description(Formula(inputs=(age, ward), label=ill), Totals(rows=6, incomplete=4), tallies).for_report()
    assert (report.rows, report.incomplete) == (6, 4)
    assert [(line.column, line.level, line.rows, line.mean, line.deviation) for line in report.lines] == [
        ("ill", "no", 5, None, None),
        ("ill", "yes", 1, None, None),
        ("age", "", 3, 60, 10),
        ("age", MISSING, 3, None, None),
        ("ward", "north", 2, None, None),
        ("ward", "south", 4, None, None),
    ]


@pytest.mark.parametrize(
    ("numbers", "level", "rows"),
    [([0, 1, 1, 1, 0], "1", 3), ([1, 2, 2, 2, 1], "", 5), ([0, 1, 1, 0.5, 0], "", 5), ([0, 0, 1e-7, 0, 0.001], "", 5)],
)
def test_only_zeros_and_ones_are_counted_instead_of_averaged(numbers, level, rows):
    dose = Variable(name="dose", centre=2, spread=0.25)
    values = dose.standardised(np.array(numbers))
    tally = VariableSums(dose, 0, 0, filled=5, total=values.sum(), squares=values @ values, counts=np.zeros(0))
    (line,) = Description(Formula(inputs=(dose,), label=dose), Totals(rows=5), (tally, tally)).for_report().lines[:1]
    assert (line.level, line.rows) == (level, rows)
    assert (tally.mean, tally.deviation) == pytest.approx((np.mean(numbers), np.std(numbers, ddof=1)))
