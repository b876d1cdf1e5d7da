"""Few files know the kinds of runs. The others call an object, or ask what a run's view has."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
SOURCES = [
    *ROOT.glob("fedbus/*.py"),
    *(path for folder in ("agents", "artifacts", "data") for path in (ROOT / folder).rglob("*.py")),
    *(path for path in (ROOT / "browser_client/src").rglob("*.ts*") if path.parent.name != "generated"),
]
# ``schemas.protection`` is a module's name, and ``hello.protection`` an ability of a client.
READS_PROTECTION = r"(?<!schemas)(?<!hello)(?<!\.)\.protection\b|is_protected|isProtected"
# The constant, the text and the class of the task type. Reports also have the plain word, as in "Cox regression".
NAMES_REGRESSION = r"""REGRESSION|["']regression["']|Regression\b|_regression"""


@pytest.mark.parametrize(("pattern", "most"), [(READS_PROTECTION, 25), (NAMES_REGRESSION, 4)])
def test_few_files_know_a_kind_of_run(pattern: str, most: int) -> None:
    knowing = [str(path.relative_to(ROOT)) for path in SOURCES if re.search(pattern, path.read_text())]
    assert 0 < len(knowing) <= most, knowing
