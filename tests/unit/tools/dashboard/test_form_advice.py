"""The form for uploads names its own means to leave a column out."""

from __future__ import annotations

import numpy as np
import pandas as pd
import pytest

import fedbus
from fedbus.data.dataset import load_dataset
from fedbus.tools.dashboard.form_advice import for_checkboxes, for_unread_file


def test_a_leak_is_unticked(tmp_path):
    ill = np.arange(200) % 2
    rows = pd.DataFrame(np.random.default_rng(0).normal(size=(200, 3)), columns=["age", "weight", "pulse"])
    fedbus.prepare(rows.assign(ill=ill, **{"nurse's ward": ill + 3}), tmp_path, label="ill")
    (leak,) = load_dataset(tmp_path / "users").manifest.findings
    assert for_checkboxes(leak.advice).endswith("prediction, untick nurse's ward under “Columns”")


@pytest.mark.parametrize(
    ("advice", "shown"),
    [
        ("leave it out with --without", "leave it out under “Columns”"),
        ("or add --without a --without 'b c'", "or untick a, b c under “Columns”"),
        ("the column id has the users; --without id ignores them", "the column id has the users"),
    ],
)
def test_notes_name_no_option(advice, shown):
    assert for_checkboxes(advice) == shown


def test_a_column_that_stops_the_reading_has_no_checkbox():
    assert for_unread_file("leave the column out: --without 'b c'") == "leave the column out of the file"
