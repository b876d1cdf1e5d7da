"""When a site refuses a column as being of another type."""

from contextlib import nullcontext

import numpy as np
import pytest

from fedbus.data.person_counts import Persons
from fedbus.data.tables.schema import NumberColumn
from fedbus.data.tables.single_cells import ReadColumn
from fedbus.data.tables.table import Table
from fedbus.sites.examples.table_fit import check_type
from fedbus.sites.learner import SiteProblemError


@pytest.mark.parametrize(
    ("words", "numbers", "rows_per_person", "is_refused"),
    [
        pytest.param(15, 14, 3, True, id="five persons"),
        pytest.param(12, 11, 3, False, id="four persons"),
        pytest.param(15, 15, 3, False, id="no majority"),
        pytest.param(10, 2, 1, True, id="ten cells"),
        pytest.param(9, 2, 1, False, id="nine cells"),
    ],
)
def test_words_refuse_a_column_of_numbers_if_they_are_many_and_of_enough_persons(
    words: int, numbers: int, rows_per_person: int, is_refused: bool
) -> None:
    cells = np.array(["high"] * words + ["5"] * numbers, object)
    is_word = cells == "high"
    read = ReadColumn(cells, np.where(is_word, np.nan, 5.0), is_word)
    persons = Persons(np.arange(len(cells)) // rows_per_person, "patient", rows_per_person)
    column = NumberColumn(name="dose", low=0, high=10)
    with pytest.raises(SiteProblemError) if is_refused else nullcontext() as raised:
        check_type(Table("lyon.csv", {"dose": cells}), column, read, min_count=5, persons=persons)
    if is_refused:
        assert (raised.value.problem, raised.value.column) == ("unreadable_column", "dose")
