"""The form for uploads names its own fields, and no options of the terminal."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

import fedbus
from fedbus.agents.core.schemas.spelling import as_labels
from fedbus.dashboard.forms.advice import FIELD_LABELS, for_form
from fedbus.data import wording
from fedbus.data.dataset import load_dataset
from fedbus.data.preparing.options import SourceOptions, options_of


def test_a_leak_is_unticked(tmp_path):
    ill = np.arange(200) % 2
    rows = pd.DataFrame(np.random.default_rng(0).normal(size=(200, 3)), columns=["age", "weight", "pulse"])
    fedbus.prepare(rows.assign(ill=ill, **{"nurse's ward": ill + 3}), tmp_path, label="ill")
    (leak,) = load_dataset(tmp_path / "users").manifest.findings
    assert for_form(leak.advice, has_columns=True).endswith("prediction, untick nurse's ward under “Columns”")


@pytest.mark.parametrize(
    ("advice", "shown"),
    [
        ("leave it out with --without", "leave it out under “Columns”"),
        ("or add --without a --without 'b c'", "or untick a, b c under “Columns”"),
        ("the column id has the users; --without id ignores them", "the column id has the users"),
        (
            "left out: a; --column chooses other columns, once for each",
            "left out: a; tick them under “Columns” to use them",
        ),
        ("to forecast, add --split within-users", "to forecast, set “Test set” to “examples of every user”"),
        ("--predict classes makes each a class", "“Predict as” (classes) makes each a class"),
        ("add --text 'a b' --label c", "set “Column with texts” to 'a b' and “Predicted column” to c"),
        ("it has 2 sheets (--sheet NAME reads another)", "it has 2 sheets (“Sheet” reads another)"),
        (
            "hold out the latest with --latest day --held-out 0.2",
            "hold out the latest with “Test on the latest by” day",
        ),
        ("hold out whole ones with --held-out 0.2", "hold out whole ones with “Apply”"),
        ("it has its own parts; --held-out FRACTION merges them", "it has its own parts"),
        ("the cell '--label' is odd", "the cell '--label' is odd"),
        ("leave `labelling.provider` out", f"leave {as_labels('`labelling.provider`')} out"),
        ("", ""),
    ],
)
def test_advice_names_the_fields_of_the_form(advice, shown):
    assert for_form(advice, has_columns=True) == shown


def test_a_column_that_stops_the_reading_gets_a_field_instead_of_a_checkbox():
    assert for_form("leave the column out: --without 'b c'") == "leave the column out: “Leave out” 'b c'"


def test_advice_that_only_a_terminal_can_follow_says_so():
    assert for_form("pass --tokenizer FILE").endswith("fedbus data prepare can: pass --tokenizer FILE")


def texts_of(module: Path) -> Iterator[str]:
    """Yield the strings of a module without its docstrings, with "x" for each value that a string is filled with."""
    nodes = list(ast.walk(ast.parse(module.read_text(encoding="utf-8"))))
    skipped = {node.value for node in nodes if isinstance(node, ast.Expr)}
    skipped.update(part for node in nodes if isinstance(node, ast.JoinedStr) for part in node.values)
    for node in nodes:
        if isinstance(node, ast.JoinedStr | ast.Constant) and node not in skipped:
            parts = node.values if isinstance(node, ast.JoinedStr) else [node]
            yield "".join(str(part.value) if isinstance(part, ast.Constant) else "x" for part in parts)


def test_no_text_of_the_preparation_keeps_an_option_for_which_the_form_has_a_field():
    flags = [options_of(SourceOptions)[name].flag for name in FIELD_LABELS]
    mention = re.compile(rf"(?:{'|'.join(flags)})(?![\w-])")
    modules = [path for path in Path(wording.__file__).parent.rglob("*.py") if path.parent.name != "sites"]
    texts = [text for path in modules if mention.search(path.read_text(encoding="utf-8")) for text in texts_of(path)]
    shown = [for_form(text) for text in texts if mention.search(text)]
    assert len(shown) > 100
    assert [text for text in shown if mention.search(text) and not text.startswith("the form cannot")] == []
