"""A table's facts about its columns follow them when they are renamed."""

from __future__ import annotations

import numpy as np

from fedbus.data.tables.table import Table


def test_a_table_gets_other_spellings_after_it_has_lost_an_index_and_a_column_of_classes() -> None:
    columns = dict.fromkeys(("Unnamed: 0", "kind", "Stage"), np.arange(2))
    classes = {"kind": ("a", "b"), "Stage": ("early", "late")}
    table = Table("rows.csv", columns, classes=classes, nameless=frozenset({"Unnamed: 0"}))
    renamed = table.with_columns({"Stage": columns["Stage"]}).naming(["stage"])
    assert renamed.texts("stage", "--label") == ["early", "late"]
    assert ([*renamed.classes], renamed.nameless) == (["stage"], frozenset())
