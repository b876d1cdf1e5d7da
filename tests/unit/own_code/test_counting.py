"""The numbers of examples in what ``load`` returns, which weigh a site, and the seeds of its code."""

from __future__ import annotations

import random
from types import SimpleNamespace

import numpy as np
import pytest
from numpy import zeros

from fedbus.own_code.child import seeding
from fedbus.own_code.child.counting import MAX_COLUMNS, counted
from fedbus.own_code.child.wrong_result import WrongResult

MANY = MAX_COLUMNS + 1


class Loader(SimpleNamespace):
    """One batch, with the attributes of a DataLoader."""

    def __len__(self) -> int:
        return 1


FORMS = {
    "rows": lambda n: zeros((n, 4)),
    "numbers": lambda n: zeros(n),
    "texts": lambda n: ["a text"] * n,
    "inputs and labels": lambda n: (zeros((n, 4)), [0] * n),
    "most columns": lambda n: [zeros(n)] * MAX_COLUMNS,
    "named columns": lambda n: {"x": zeros((n, 4)), "y": zeros(n), "site": "north", "scale": np.array(2)},
    "nested columns": lambda n: ({"ids": zeros((n, 4)), "mask": zeros((n, 4))}, zeros(n)),
    "pairs": lambda n: [(zeros((4, 4)), 1)] * n,
    "records": lambda n: [{"pixels": zeros(4), "label": 1}] * n,
    "records of texts": lambda n: [{"question": "a", "answer": "b"}] * n,
    "sampled": lambda n: Loader(batch_sampler=SimpleNamespace(sampler=range(n)), sampler=range(50), dataset=range(50)),
    "streamed": lambda n: Loader(batch_sampler=None, sampler=iter(()), dataset=range(n)),
}


@pytest.mark.parametrize("form", FORMS)
def test_examples_are_counted_and_not_columns_or_batches(form: str) -> None:
    for sizes in ([5, 3], [12, 0]):
        assert counted([*map(FORMS[form], sizes)])[1] == sizes


@pytest.mark.parametrize(
    ("result", "sizes"),
    [
        (([zeros((4, 4))] * MANY, [zeros((4, 4))] * 2), [MANY, 2]),
        (([zeros(4)] * MANY, [zeros(4)] * MANY), [MANY, MANY]),
        (([zeros((length, 4)) for length in range(1, MANY + 1)], []), [MANY, 0]),
        ((dict.fromkeys(range(MANY), zeros(5)), dict.fromkeys(range(MANY), zeros(3))), [5, 3]),
        ((dict.fromkeys(range(MAX_COLUMNS), zeros(5)), {}), [5, 0]),
        ((iter(()), None, (np.int64(7), 0)), [7, 0]),
    ],
)
def test_the_other_part_or_stated_numbers_decide_a_doubtful_form(result: tuple, sizes: list[int]) -> None:
    assert counted(result)[1] == sizes


@pytest.mark.parametrize(
    "result",
    [
        zeros((2, 5)),
        ([1], [2], (1, 1), None),
        *(([1], [2], stated) for stated in ((1,), (1, -1), (1, 1.0), 2)),
        ("train.csv", "test.csv"),
        (zeros((5, 4)), zeros(5)),
        ([zeros((3, 4))] * MANY, []),
        ([zeros((4, 4))] * MAX_COLUMNS + [zeros((2, 4))], []),
        ([(zeros((3, 4)), zeros(3))] * MANY, []),
        ([zeros(5)] * MANY, [zeros(3)] * MANY),
        ([zeros(4)] * 5, [zeros(4)] * 3),
        ((zeros((5, 4)), zeros(4)), []),
        ({"ann": zeros(4)}, {"bob": zeros(4)}),
        (dict.fromkeys(range(MANY), zeros(5)), {}),
        (Loader(batch_size=4), []),
        (Loader(_batch_size=4), []),
        (Loader(batch_sampler=None, sampler=None, dataset=None), []),
    ],
)
def test_an_ambiguous_form_is_refused(result: object) -> None:
    with pytest.raises(WrongResult):
        counted(result)


def test_secret_entropy_replaces_the_seed_with_all_its_bits(monkeypatch: pytest.MonkeyPatch) -> None:
    # Generators of their own keep the test from seeding those of other tests.
    python, numpy = random.Random(), np.random.RandomState()
    monkeypatch.setattr(random, "seed", python.seed)
    monkeypatch.setattr(np.random, "seed", numpy.seed)
    monkeypatch.setattr(seeding, "sys", SimpleNamespace(modules={}))

    def draws(seed: int, entropy: int | None) -> tuple[float, float]:
        seeding.Seeder().seed(seed, entropy)
        return python.random(), numpy.random()

    assert draws(2**32 + 5, None) == (random.Random(5).random(), np.random.RandomState(5).random())
    assert draws(5, 2**200) == draws(6, 2**200)
    assert len({value for entropy in (None, 0, 2**200, 2**201) for value in draws(5, entropy)}) == 8
