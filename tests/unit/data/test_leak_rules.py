"""Which inputs count as leaks, given the share of the label that each explains."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from fedbus.data.checks import leaks
from fedbus.data.checks.joint_leaks import Leak
from fedbus.data.checks.leaks import find_leaks


def _advised(
    monkeypatch: pytest.MonkeyPatch,
    shares: dict[str, float],
    *,
    weak: int = 4,
    target: str = "",
    joint: str = "",
    ignored: str = "",
) -> str:
    """Return the names to leave out. The label is a class without a ``target``, and there are ``weak`` more inputs."""

    class Input(SimpleNamespace):
        __hash__ = object.__hash__

    inputs = {
        name: Input(
            name=name,
            explained=share,
            content=SimpleNamespace(kind="words" if name == "word" else "number"),
            distinct=2 if name == "flag" else 50,
            is_in_array=False,
        )
        for name, share in ({f"weak{number}": 0.0 for number in range(weak)} | shares).items()
    }
    together = Leak([inputs[name] for name in joint.split()], "together") if joint else None
    monkeypatch.setattr(leaks, "joint_leak", lambda *_: together)
    survey = SimpleNamespace(inputs=[*inputs.values()], label=target or "class", is_continuous=bool(target))
    return " ".join(name for found in find_leaks(survey, ignored.split()) for name in found.options[1::2])


@pytest.mark.parametrize(
    ("shares", "options", "names"),
    [
        ({"a": 0.975, "b": 0.98}, {}, "b a"),
        ({"a": 0.97, "b": 0.97}, {}, ""),
        ({"a": 0.8, "b": 0.39}, {}, "a"),
        ({"a": 0.8, "b": 0.41}, {}, ""),
        ({"a": 0.79}, {}, ""),
        ({"word": 0.8, "flag": 0.81}, {}, "flag word"),
        ({"a": 1.0}, {"ignored": "a"}, ""),
        ({"a": 1.0, "b": 1.0}, {"weak": 0}, ""),
        # One input that stands out among ten.
        ({"a": 0.61, "b": 0.4}, {"weak": 8}, "a"),
        ({"a": 0.61, "b": 0.4}, {"weak": 7}, ""),
        ({"a": 0.61, "b": 0.41}, {"weak": 8}, ""),
        ({"a": 0.6}, {"weak": 9}, ""),
        # A few inputs that would take the place of a leak.
        ({"a": 1.0, "b": 0.5, "c": 0.6, "d": 0.49}, {"weak": 2}, "a c b"),
        ({"a": 1.0, "b": 0.5, "c": 0.6, "d": 0.49}, {"weak": 1}, "a"),
        # Regressions.
        ({"a": 0.93, "b": 0.7}, {"target": "y"}, "a"),
        ({"a": 0.92}, {"target": "y"}, ""),
        ({"y2": 0.6}, {"target": "y1", "weak": 2}, "y2"),
        ({"y2": 0.59}, {"target": "y1"}, ""),
        ({"y2": 0.6, "y3": 0.0}, {"target": "y1", "weak": 3}, ""),
        ({"next_low": 0.2, "last_high": 0.5}, {"target": "next_high"}, "next_low"),
        ({"next_bus_stop": 0.7}, {"target": "next_high"}, ""),
        # Inputs that leak together.
        ({"a": 0.1, "b": 0.2}, {"joint": "a b"}, "a b"),
        ({"a": 0.1, "b": 1.0}, {"joint": "a b"}, "a b"),
        ({"a": 0.1, "b": 0.2, "c": 1.0}, {"joint": "a b"}, "c a b"),
        ({"a": 0.1, "b": 0.2, "c": 1.0}, {"joint": "a b", "weak": 0}, "c"),
    ],
)
def test_a_leak_explains_much_and_more_than_honest_inputs_would(
    monkeypatch: pytest.MonkeyPatch, shares: dict[str, float], options: dict, names: str
) -> None:
    assert _advised(monkeypatch, shares, **options) == names
