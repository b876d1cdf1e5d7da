"""A linear model that could answer no test row names the columns to leave out."""

from __future__ import annotations

from pathlib import Path

import numpy as np
import pandas as pd
import pytest
from typer.testing import CliRunner

from fedbus.cli.main import app
from fedbus.preparing.checks.data_checks import DataMismatchError


def test_the_advice_on_mostly_empty_columns_gives_a_result(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    random = np.random.default_rng(0)
    rows = pd.DataFrame(random.normal(size=(200, 4)), columns=["age", "fare", "life boat", "body"])
    survived = random.random(200) < 0.5
    rows["age"] = rows["age"].mask(rows.index < 20)
    rows["life boat"] = rows["life boat"].where(survived)
    rows["body"] = rows["body"].mask(survived)
    rows.assign(survived=survived).to_csv("rows.csv", index=False)

    def fit(options: str) -> str:
        prepare = f"data prepare rows.csv --label survived --held-out 0.2 -o data {options}"
        CliRunner().invoke(app, prepare, catch_exceptions=False)
        simulate = "simulate --data data/users --model linear --users 2 --workers 1"
        return CliRunner().invoke(app, simulate, catch_exceptions=False).output

    advice = "--without 'life boat' --without body"
    with pytest.raises(DataMismatchError) as refused:
        fit("")
    assert f"again with {advice}," in refused.value.hint
    assert "Logistic regression of survived" in fit(advice)
