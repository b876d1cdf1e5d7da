"""Check that docs/reference/protocol.md is up to date and that its tables of codes are complete."""

from __future__ import annotations

import ast
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import get_args

from fedbus.agents.core.client_protocol import error_codes
from fedbus.agents.core.client_protocol.error_codes import CLOSE_REASONS, ERRORS, REJECTIONS, CloseReason
from fedbus.agents.core.schemas.events import RejectionCode
from tests.unit.docs.sources import nodes_of

ROOT = Path(__file__).parents[3]
GATEWAY = [*(ROOT / "agents" / "core" / "client_protocol").glob("*.py"), *(ROOT / "agents" / "gateway").rglob("*.py")]

HTTP_ALONE = {
    *("too_many_feeds", "one_run", "origin_refused", "host", "may_not_steer", "order"),
    *("upload_refused", "uploads_unavailable", "data_unknown"),
}
"""Codes that are never sent over the WebSocket."""


def _calls(name: str) -> Iterator[ast.Call]:
    for path in GATEWAY:
        for node in nodes_of(path):
            if isinstance(node, ast.Call) and ast.unparse(node.func).rsplit(".", 1)[-1] == name:
                yield node


def _codes_in(name: str) -> set[str]:
    """Return the codes in calls of this name."""
    found = set()
    for call in _calls(name):
        named = {keyword.arg: keyword.value for keyword in call.keywords}
        code = named.get("code") or (call.args[0] if call.args else None)
        if isinstance(code, ast.Constant):
            found.add(str(code.value))
    return found


def test_the_page_is_up_to_date() -> None:
    checked = subprocess.run(
        [sys.executable, str(ROOT / "generators" / "write_protocol.py"), "--check"],
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
        cwd=ROOT,
    )
    assert checked.returncode == 0, checked.stderr


def test_the_table_lists_exactly_the_errors_of_the_gateway() -> None:
    # The WebSocket library has an exception of the same name, without a code.
    errors = _codes_in("ProtocolError") - {"too many frames"}
    of_access = _codes_in("AccessRefusedError") - HTTP_ALONE
    assert errors | of_access == ERRORS.keys()
    assert all(ERRORS[code].fatal for code in of_access)


def test_the_table_lists_exactly_the_rejections_of_the_gateway() -> None:
    own = _codes_in("UploadRejected")
    assert own == {"gateway"}
    assert _codes_in("UpdateRefusedError") <= set(get_args(RejectionCode))
    # Only events contain the code of a task that every client declined.
    assert REJECTIONS.keys() == own | set(get_args(RejectionCode)) - {"refused"}


def test_the_table_lists_exactly_the_close_reasons() -> None:
    named = {reason for reason in vars(error_codes).values() if isinstance(reason, CloseReason)}
    assert named == CLOSE_REASONS.keys()
    assert len({reason.reason for reason in CLOSE_REASONS}) == len(CLOSE_REASONS)
    for call in _calls("close"):
        assert not any(isinstance(node, ast.Constant) and isinstance(node.value, str) for node in call.args), (
            call.lineno
        )
    assert all(re.fullmatch(r"[a-z_]+", reason.reason) for reason in CLOSE_REASONS)


def test_fatal_errors_are_marked_in_the_list_of_errors() -> None:
    page = (ROOT / "docs/reference/errors.md").read_text()
    marked = set(re.findall(r"^### (.+)\n\*Fatal\.\*", page, re.MULTILINE))
    assert marked == {code for code, error in ERRORS.items() if error.fatal}


def test_each_code_is_explained_in_its_chapter() -> None:
    page = (ROOT / "docs/reference/errors.md").read_text()
    chapters = {
        title: set(re.findall(r"^### (.+)$", text, re.MULTILINE))
        for title, text in re.findall(r"^## ([^\n]+)\n(.*?)(?=^## |\Z)", page, re.MULTILINE | re.DOTALL)
    }
    assert chapters["Rejected updates"] == REJECTIONS.keys() | {"refused"}
    assert chapters["Errors of the gateway"] - HTTP_ALONE == ERRORS.keys() | {"protocol"}
