"""The numbers of examples in what ``load`` returns."""

from collections import UserDict

import numpy as np
import pandas as pd
import pytest

from fedbus.own_code.child.counting import counted
from fedbus.own_code.child.wrong_result import WrongResult

FORMS = {
    "an array": lambda x, y: x,
    "a table": lambda x, y: pd.DataFrame(x),
    "a tuple": lambda x, y: (x, y),
    "a list": lambda x, y: [x, y],
    "lists of Python": lambda x, y: [x.tolist(), y.tolist()],
    "two inputs": lambda x, y: ([x, x], y),
    "named inputs": lambda x, y: ({"ids": x, "mask": x}, y),
    "a BatchEncoding": lambda x, y: UserDict(ids=x.tolist(), mask=x),
    "no labels": lambda x, y: (x, None),
    "a dict with a note": lambda x, y: {"site": "lyon", "x": x, "y": y},
    "rows": lambda x, y: list(x),
    "a tuple of rows": lambda x, y: tuple(x),
    "pairs": lambda x, y: list(zip(x, y, strict=True)),
    "records": lambda x, y: [{"x": row, "y": 1} for row in x],
    "images": lambda x, y: [np.zeros((4, 4))] * len(x),
    "texts": lambda x, y: (["a text"] * len(x), y),
}
AMBIGUOUS = {
    "columns of the lengths": lambda x, y: (x, y, ["no", "yes"]),
    "batches or examples": lambda x, y: [(x[:5], y[:5])] * len(x),
    "40 arrays": lambda x, y: [x[start : start + 25] for start in range(0, len(x), 25)],
    "different keys": lambda x, y: {f"{len(x)}-{index}": row for index, row in enumerate(x)},
    "columns or examples": lambda x, y: [y] * 12,
    "a str in place": lambda x, y: "rows.csv",
}


def parts(form, sizes=(1000, 10)):
    return tuple(form(np.zeros((size, 3)), np.zeros(size)) for size in sizes)


@pytest.mark.parametrize("sizes", [(1000, 10), (50, 50), (1000, 2), (1000, 0)])
@pytest.mark.parametrize("name", FORMS)
def test_common_forms_count_their_examples(name, sizes):
    assert counted(parts(FORMS[name], sizes))[1] == list(sizes)


@pytest.mark.parametrize("reason", AMBIGUOUS)
def test_an_ambiguous_form_is_refused_unless_the_code_states_its_counts(reason):
    result = parts(AMBIGUOUS[reason])
    with pytest.raises(WrongResult, match=f"{reason}.*state both numbers"):
        counted(result)
    assert counted((*result, (1000, np.int64(10))))[1] == [1000, 10]


def test_inputs_and_labels_are_not_taken_for_the_two_parts():
    with pytest.raises(WrongResult, match="inputs and labels"):
        counted((np.zeros((400, 3)), np.zeros(400)))


@pytest.mark.parametrize("counts", [7, (7,), (7, -1), (7, 0.5)])
def test_stated_counts_are_two_whole_numbers(counts):
    with pytest.raises(WrongResult, match="pair of whole numbers"):
        counted(([], [], counts))
