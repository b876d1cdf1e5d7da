"""Check the table and run the classes of docs/research/strategies.md."""

from __future__ import annotations

import re
from pathlib import Path

import numpy as np
import pytest

from fedbus.agents.core.rounds.aggregation import RoundAggregation
from fedbus.agents.core.strategies.registry import built_in
from tests.support.builders import BASE, Stream, assigned, config, planned, run_started, submitted

PAGE = (Path(__file__).parents[3] / "docs/research/strategies.md").read_text()


def test_the_first_table_lists_all_strategies_and_their_settings() -> None:
    table = PAGE.partition("\n## ")[0]
    rows = [line.strip("| ").split(" | ") for line in table.splitlines() if line.startswith("| `")]
    listed = {name.strip("`"): re.findall(r"`(\w+)(?:=[^`]*)?`", settings) for name, _, _, settings in rows}
    assert listed.pop("fedyogi") == ["fedadam"]
    fields = {name: list(strategy.model_fields) for name, strategy in built_in().items()}
    assert fields.pop("fedyogi") == fields["fedadam"]
    assert listed == fields


@pytest.mark.parametrize(
    ("strategy", "settings", "wanted"),
    [("trimmed:TrimmedMean", {"cut": 0.2}, 2.0), ("momentum:ServerMomentum", {"beta": 0.5}, 1.2)],
)
def test_the_classes_of_the_page_make_a_model(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, strategy: str, settings: dict[str, float], wanted: float
) -> None:
    for name, code in re.findall(r"```python\n# (\w+\.py)\n(.*?)```", PAGE, re.DOTALL):
        (tmp_path / name).write_text(code)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setenv("FEDBUS_STRATEGIES", "trimmed,momentum")
    run = config(users=5).model_copy(update={"strategy": strategy, "strategy_settings": settings})
    stream, aggregation = Stream(), RoundAggregation(run_started(run), 1)
    aggregation.fold(stream.add(planned(5, 5)))
    for index, value in enumerate((-1e3, 1.0, 2.0, 3.0, 1e3)):
        delta = np.full(BASE.size, value, "<f4")
        aggregation.fold(stream.add(assigned(f"u{index}")))
        aggregation.fold(stream.add(submitted(f"u{index}", delta)))
        aggregation.sum.add(aggregation.wanted()[0], delta.tobytes())
    made = aggregation.made(BASE.tobytes(), None)
    assert made is not None
    assert made.model.tolist() == pytest.approx([wanted] * BASE.size)
