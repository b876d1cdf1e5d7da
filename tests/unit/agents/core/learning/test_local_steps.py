"""The methods of clients, against their formulas for a single parameter."""

from __future__ import annotations

import base64
from typing import Any

import numpy as np
import pytest

from tests.vectors.local_steps import PARAMETERS, local_step_cases

F = np.float32
CASES = local_step_cases()


def read(case: dict[str, Any], name: str) -> list[np.float32] | None:
    return None if case[name] is None else list(np.frombuffer(base64.b64decode(case[name]), "<f4"))


def is_statistic(case: dict[str, Any], at: int) -> bool:
    return bool(at >= PARAMETERS - case["spec"].get("statistics", 0))


def train(case: dict[str, Any], at: int, start: np.float32, anchor: np.float32, pull: float, drift: np.float32) -> Any:
    """Train one parameter alone, one rounded operation after the other."""
    spec, targets = case["spec"], read(case, "targets")
    assert targets is not None
    rate, velocity, p = spec["learning_rate"], F(0), start
    for target in targets[at::PARAMETERS] if case["trained"] else ():
        q = F(p + F(F(target - p) * F(0.125)))
        if is_statistic(case, at):
            p = q
            continue
        s = F(p - q)
        if decay := spec.get("weight_decay"):
            s = F(s + F(F(rate * decay) * p))
        if pull:
            s = F(s + F(F(rate * pull) * F(p - anchor)))
        if momentum := spec.get("momentum"):
            s = velocity = F(F(F(momentum) * velocity) + s)
        if spec.get("has_control"):
            s = F(s + F(F(rate) * drift))
        p = F(p - s)
    return p


@pytest.mark.parametrize("case", CASES, ids=lambda case: str(case["name"]))
def test_a_task_gives_the_bits_of_the_formulas(case: dict[str, Any]):
    spec, zeros = case["spec"], [F(0)] * 2 * PARAMETERS
    names = [tensor["name"] for tensor in case["tensors"] for _ in range(int(np.prod(tensor["shape"])))]
    base, state, control = read(case, "base"), read(case, "state"), read(case, "control")
    delta, new_state = read(case, "delta"), read(case, "new_state")
    assert base is not None
    assert delta is not None
    for at, name in enumerate(names):
        is_own = name.startswith(tuple(spec.get("personal", ()))) and bool(spec.get("personal"))
        start = state[at] if is_own and state else base[at]
        c, own = (control or zeros)[at], (state or zeros)[at]
        end = train(case, at, start, start, spec.get("proximal", 0), F(c - own))
        assert delta[at] == (0 if is_own else F(end - base[at]))
        if spec.get("has_control") and is_statistic(case, at):
            expected = F(0)
        elif spec.get("has_control"):
            duration = F(case["steps_taken"] * spec["learning_rate"])
            expected = F(F(own - c) + F(F(start - end) / duration)) if case["trained"] else own
        elif spec.get("personal"):
            expected = end if is_own else F(0)
        elif spec.get("ditto"):
            expected = train(case, at, state[at] if state else base[at], base[at], spec["ditto"], F(0))
        else:
            assert new_state is None
            continue
        assert new_state is not None
        assert new_state[at] == expected
