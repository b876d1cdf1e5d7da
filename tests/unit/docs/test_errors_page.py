"""Check that docs/reference/errors.md has a section for every error code in the sources, and for no other."""

from __future__ import annotations

import ast
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import get_args

from fedbus.agents.core.client_protocol.error_codes import ERRORS, REJECTIONS
from fedbus.agents.core.schemas.events import RejectionCode
from tests.unit.docs.sources import nodes_of

ROOT = Path(__file__).parents[3]
PACKAGES = ("agents", "artifacts", "bus", "data", "fedbus")
_CODED_CALLS = {"ProtocolError": 0, "UpdateRefusedError": 0, "AccessRefusedError": 0, "ErrorMessage": None}
"""Calls whose code is an argument: its position, or none where it is always named."""
_MAY_HAVE_CODE = re.compile(rf"^ +code = |({'|'.join(_CODED_CALLS)})\(", re.MULTILINE)
"""Parsing all files would take ten seconds."""


def _codes() -> Iterator[str]:
    for package in PACKAGES:
        for path in (ROOT / package).rglob("*.py"):
            if not _MAY_HAVE_CODE.search(path.read_text()):
                continue
            for node in nodes_of(path):
                if isinstance(node, ast.ClassDef) and node.name.endswith("Error"):
                    yield from _code_of_class(node)
                elif isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id in _CODED_CALLS:
                    yield from _code_of_call(node, _CODED_CALLS[node.func.id])


def _code_of_class(node: ast.ClassDef) -> Iterator[str]:
    for line in node.body:
        if isinstance(line, ast.Assign) and any(
            isinstance(name, ast.Name) and name.id == "code" for name in line.targets
        ):
            assert isinstance(line.value, ast.Constant)
            yield str(line.value.value)


def _code_of_call(node: ast.Call, place: int | None) -> Iterator[str]:
    codes = node.args[place : place + 1] if place is not None else []
    codes += [keyword.value for keyword in node.keywords if keyword.arg == "code"]
    yield from (str(code.value) for code in codes if isinstance(code, ast.Constant))


def _sections() -> list[str]:
    return re.findall(r"^### (.+)$", (ROOT / "docs/reference/errors.md").read_text(), re.MULTILINE)


def test_every_error_code_has_a_section_and_no_section_is_stale() -> None:
    codes = set(_codes())
    assert {"bad_message", "token", "busy", "internal", "port_taken"} <= codes
    assert set(_sections()) == codes | set(get_args(RejectionCode)) | ERRORS.keys() | REJECTIONS.keys()


def test_the_page_has_the_docstrings_of_the_error_classes() -> None:
    subprocess.run([sys.executable, str(ROOT / "generators" / "write_errors.py"), "--check"], check=True, timeout=60)


def test_no_code_has_two_sections() -> None:
    sections = _sections()
    assert len(sections) == len(set(sections))
