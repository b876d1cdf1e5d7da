"""Which results a training function may return, and which Flower apps are refused."""

from __future__ import annotations

import contextlib
from pathlib import Path

import numpy as np
import pytest

from fedbus.own_code.app_check import check_app
from fedbus.own_code.child.task import UserTask, checked_result
from fedbus.own_code.child.wrong_result import WrongResult
from fedbus.own_code.source import OwnCodeError, Source

VECTOR = np.array([1, 2, 3], np.float32)
STATE = np.array([7], np.float32)


def _task(state: np.ndarray | None = None) -> UserTask:
    return UserTask("north", 1, 0, (), 0.1, list, state=state, shapes={"w": (2, 1), "b": ()})


@pytest.mark.parametrize(
    ("result", "earlier", "has_control", "state"),
    [
        (VECTOR, STATE, False, None),
        (VECTOR, STATE, True, None),
        ((VECTOR, None), None, False, None),
        (({"b": 3, "w": [[1], [2]]}, STATE), None, True, STATE),
    ],
)
def test_a_result_is_a_vector_or_named_tensors_with_or_without_a_state(
    result: object, earlier: np.ndarray | None, has_control: bool, state: np.ndarray | None
) -> None:
    np.testing.assert_equal(checked_result(result, _task(earlier), has_control=has_control), (VECTOR, state))


@pytest.mark.parametrize(
    "result",
    [
        *((model, STATE) for model in (VECTOR[:2], VECTOR[:, None], VECTOR.astype(float), VECTOR.tolist())),
        *((VECTOR, state) for state in (None, STATE[:0], STATE[None], STATE.astype(float))),
        (VECTOR, STATE, STATE),
    ],
)
def test_any_other_result_is_refused(result: object) -> None:
    with pytest.raises(WrongResult):
        checked_result(result, _task(), has_control=True)


@pytest.mark.parametrize(
    ("client", "server", "is_refused"),
    [
        ("ClientApp(client_fn, mods=[message_size_mod])", "", False),
        ("ClientApp(mods=[mod.secaggplus_mod])", "", True),
        ("@app.evaluate()\ndef f(): ...", "", True),
        ("@app.query()\ndef f(): ...\n@app.train(action='default')\ndef g(): ...", "", False),
        ("@app.train('tune')\ndef f(): ...", "", True),
        ("@app.train(action='tune')\ndef f(): ...", "", True),
        ("import xgboost", "", True),
        ("from lightgbm import Booster\nArrayRecord(np.frombuffer(model))", "", True),
        ("import xgboost\nArrayRecord(weights)", "", False),
        ("ArrayRecord(np.frombuffer(weights))", "import xgboost", False),
        ("", "flwr.server.strategy.FedXgbBagging()", True),
    ],
)
def test_an_app_that_needs_its_server_is_refused(client: str, server: str, is_refused: bool) -> None:
    files = {"client.py": client.encode(), "server.py": server.encode()}
    with pytest.raises(OwnCodeError) if is_refused else contextlib.nullcontext():
        check_app(Source("app", Path(), files, "", frozenset(), "client:app", {}, "server:app"))
