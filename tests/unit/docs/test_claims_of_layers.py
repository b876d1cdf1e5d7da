"""Check the rules in CONTRIBUTING that import-linter cannot: which module builds subjects, streams and consoles."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

from tests.support.packages import PACKAGES
from tests.unit.docs.sources import nodes_of

ROOT = Path(__file__).parents[3]
SOURCES = [path for building in PACKAGES for path in (ROOT / building).rglob("*.py")]
_SUBJECT = re.compile(r"(ev|dlq|hb|progress|token)\.[\w*>{]")
_MAY_HAVE_SUBJECT = re.compile(r"""["'}](ev|dlq|hb|progress|token)\.""")


def texts(path: Path) -> Iterator[str]:
    """Yield all string literals except docstrings, and the constant parts of f-strings."""
    statements = {id(node.value) for node in nodes_of(path) if isinstance(node, ast.Expr)}
    for node in nodes_of(path):
        if isinstance(node, ast.Constant) and isinstance(node.value, str) and id(node) not in statements:
            yield node.value


def test_only_one_module_builds_subjects() -> None:
    builders = {
        str(path.relative_to(ROOT))
        for path in SOURCES
        # Parsing all files would take ten seconds.
        if _MAY_HAVE_SUBJECT.search(path.read_text())
        and any(_SUBJECT.match(text) or text in ("ev.", "dlq.") for text in texts(path))
    }
    assert builders == {"bus/schemas/subjects.py"}


def test_only_one_module_configures_streams() -> None:
    named = {str(path.relative_to(ROOT)) for path in SOURCES if re.search(r"\bStreamConfig\(", path.read_text())}
    assert named == {"bus/broker/topology.py"}


def test_only_one_module_creates_consoles() -> None:
    named = {
        str(path.relative_to(ROOT)) for path in SOURCES if re.search(r"\bConsole\(|rich\.text\b", path.read_text())
    }
    assert named == {"fedbus/cli/shared/console.py"}
