"""A table with prices is trained on at the first try, with a model that fedbus suggests."""

from __future__ import annotations

import json
import random

import numpy as np
import pytest

from fedbus.artifacts.engines.sessions import InferenceSession
from fedbus.data.dataset import load_dataset
from tests.commands.conftest import Shell


def flats(rows: int) -> str:
    """Return a CSV file of flats whose price depends on size and town."""
    draw = random.Random(1)
    lines = ["size,town,price"]
    for _ in range(rows):
        size, town = draw.randrange(30, 200), draw.choice(["Bonn", "Ulm"])
        lines.append(f"{size},{town},{size * (4000 if town == 'Bonn' else 2500) + draw.randrange(9000)}")
    return "\n".join(lines)


@pytest.mark.large
@pytest.mark.usefixtures("programs_with_torch")
async def test_a_demo_estimates_prices_and_exports_a_model_that_returns_them(shell: Shell) -> None:
    (shell.folder / "flats.csv").write_text(flats(240))
    await shell.run("data", "prepare", "flats.csv", "--label", "price", "-o", "flats", "--held-out", "0.25")
    said = await shell.run(
        *("demo", "--data", "flats/users", "--rounds", "3", "--clients", "native:1", "--out", "out"), COLUMNS="200"
    )
    assert "180 examples: 10 users with up to 18 examples each (--users 10 --examples 18 --partition in-order)" in said
    assert "fedbus artifacts build --data flats/users -o flats/model" in said
    assert "round 3: R² 0." in said
    assert "misclassified" not in said
    ending = said[said.index(": completed, 3 rounds in") :].splitlines()
    assert ending[2].startswith("Result: round ")
    assert "Open next:" in ending
    assert len(ending) <= 12

    report = json.loads((shell.folder / "out" / "report.json").read_text())
    assert report["kind"] == "regression"
    assert report["best"]["accuracy"] > 0.5 > report["base"]["accuracy"]
    assert "mean absolute error" in (shell.folder / "out" / "README.md").read_text()

    held_out = load_dataset(shell.folder / "flats" / "held_out")
    scaling = held_out.manifest.scaling
    assert scaling is not None
    rows = held_out.examples * np.array(scaling.deviation) + np.array(scaling.mean)
    session = InferenceSession(str(shell.folder / "out" / "inference.onnx"))
    (prices,) = session.run(None, {"inputs": rows.astype(np.float32)})
    errors = prices - [float(entry.label or 0) for entry in held_out.manifest.entries]
    # The scores under "best" are those of one half of the examples.
    best = report["rounds"][report["best"]["round"] - 1]
    assert np.isclose(np.abs(errors).mean(), best["mean_absolute_error"], rtol=1e-3)
