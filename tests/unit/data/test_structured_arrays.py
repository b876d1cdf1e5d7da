"""Structured arrays with the same fields do not replace each other."""

from pathlib import Path

import numpy as np

import fedbus


def test_train_and_test_are_both_read(tmp_path: Path) -> None:
    rows = np.array([((at, at % 7), at % 2) for at in range(50)], [("x", "f4", 2), ("y", "i8")])
    np.savez(tmp_path / "parts.npz", train=rows[:38], test=rows[38:])
    summary = fedbus.prepare(tmp_path / "parts.npz", tmp_path / "out").summary
    assert (summary.examples, summary.held_out) == (38, 12)
