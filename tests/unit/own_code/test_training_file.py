"""What the functions of a training file get, and what becomes of their results."""

from __future__ import annotations

import math
from types import SimpleNamespace
from typing import Any

import numpy as np
import pytest

from fedbus.own_code.child.messages import Evaluate, Layout, Load, Loaded, RunFacts, Seeds, Take, Train
from fedbus.own_code.child.task import UserTask
from fedbus.own_code.child.training_file import TrainingFile
from fedbus.own_code.child.wrong_result import WrongResult

PARAMETERS = np.array([1.5, 2.5, 3], np.float32)
STATE = np.array([7], np.float32)


def _file(**functions: Any) -> TrainingFile:
    layout = Layout({"w": (2,), "n": ()}, {"n": "int64"})
    file = TrainingFile(SimpleNamespace(**functions), RunFacts("north", params={"depth": 4}, layout=layout))
    assert file.take(Take(np.array([10, 20]), [1, None], np.array([30]), [0])) == Loaded(2, 1)
    return file


def test_each_function_gets_its_own_part_and_cannot_change_the_next_task() -> None:
    seen = []

    def look(task: UserTask) -> None:
        seen.append((task.examples.tolist(), task.labels, dict(task.params)))
        assert (task.user, task.round, task.seed, task.learning_rate) == ("north", 2, 5, 0.25)
        assert (task.state.tolist(), task.control.tolist(), repr(task.arrays["n"])) == (
            [7],
            [-1.5, -2.5, -3],
            "array(3)",
        )
        task.examples[:] = 0
        task.params.clear()

    file = _file(
        train=lambda parameters, task: look(task) or (2 * parameters, task.state + 1, {"steps": 3}),
        evaluate=lambda _, task: (
            look(task) or {"loss": np.array([[0.5]]), "list": [1], "each": np.arange(2), "no": None}
        ),
    )
    call = (Seeds(5), PARAMETERS, 2, 0.25, STATE.view(np.uint8), -PARAMETERS)
    for _ in range(2):
        trained, measured = file.train(Train(*call)), file.evaluate(Evaluate(*call))
        assert (trained.parameters.tolist(), trained.state.tolist()) == ([3, 5, 6], [8])
        assert trained.measured.metrics == {"steps": 3}
        assert math.isnan(measured.metrics.pop("no"))
        assert measured.metrics == {"loss": 0.5, "list": [1], "each": [0, 1]}
    assert seen == [([10, 20], (1, None), {"depth": 4}), ([30], (0,), {"depth": 4})] * 2


@pytest.mark.parametrize("rest", [({"private": 1},), (None, 0.5), (None, {"matrix": np.ones((2, 2))})])
def test_a_dict_in_place_of_the_state_is_not_published_and_metrics_are_named_means(rest: tuple) -> None:
    with pytest.raises(WrongResult):
        _file(train=lambda parameters, _: (parameters, *rest)).train(Train(Seeds(), PARAMETERS, 1, 0.1, None))


@pytest.mark.parametrize(
    ("load", "reads_held_out", "counts"),
    [
        (lambda params: ([1, 2], [params]), False, (2, 1)),
        (lambda data, held_out, params, other=0: ([data] * params["depth"], [*held_out.name]), True, (4, 8)),
    ],
)
def test_load_gets_only_the_further_arguments_that_it_names(
    load: Any, reads_held_out: bool, counts: tuple[int, int]
) -> None:
    file = _file(load=load)
    assert file.describe().reads_held_out == reads_held_out
    assert file.load(Load(Seeds(), "rows.csv", "test.csv")) == Loaded(*counts)
