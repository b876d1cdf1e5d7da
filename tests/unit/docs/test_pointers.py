"""Check that the code points only to pages that exist, and in the form that works without a checkout."""

from __future__ import annotations

import ast
import logging
import re
import subprocess
from pathlib import Path

import pytest

from fedbus.bus import manual
from fedbus.bus.errors import FedbusError
from fedbus.bus.manual import POINTER, manual_pages, with_local_pages, with_package_pages
from fedbus.bus.process.logs import JsonFormatter, LineFormatter
from fedbus.cli.shared.console import PlainConsole
from fedbus.data.wording import OTHER_DATA
from tests.support.packages import PACKAGES
from tests.unit.docs.sources import nodes_of
from tests.unit.docs.test_links import ROOT, anchors

MODULES = [*ROOT.glob("fedbus/*.py"), *(path for name in PACKAGES for path in (ROOT / name).rglob("*.py"))]
OTHER_FILES = [*ROOT.glob("browser_client/src/**/*.ts*"), *ROOT.glob("fedbus/services/*")]
MENTION = re.compile(r'(?:"(?P<heading>[\w ]+)" in )?(?P<page>docs/[\w/-]+\.md)(?:#(?P<anchor>[\w-]+))?')
MAX_MANUAL_BYTES = 830_000
"""Every site downloads the pages, in a wheel that is not compressed."""
MAX_WORDS = 80_000
"""Outside the reference, the tests and the licences of others. Pages beside the code count too."""


def messages_of(module: Path) -> list[str]:
    """Return the strings of a module, except docstrings."""
    nodes = nodes_of(module)
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    strings = [node for node in nodes if isinstance(node, ast.Constant) and isinstance(node.value, str)]
    texts = [node.value for node in strings if node not in docstrings]
    formatted = [ast.unparse(node) for node in nodes if isinstance(node, ast.JoinedStr)]
    return texts + [text.replace("{OTHER_DATA}", OTHER_DATA) for text in formatted]


def test_the_code_names_only_existing_pages_and_headings() -> None:
    pages = manual_pages()
    for file in {*MODULES, *OTHER_FILES} - {ROOT / "bus/manual.py"}:
        for mention in MENTION.finditer(file.read_text()):
            assert mention["page"] in pages, file
            if heading := mention["heading"] or mention["anchor"]:
                assert heading.lower().replace(" ", "-") in anchors(pages[mention["page"]]), file


def test_messages_name_pages_in_the_form_of_a_pointer() -> None:
    for module in MODULES:
        if not re.search("docs/|OTHER_DATA", module.read_text()):
            continue
        for message in messages_of(module):
            is_only_a_path = MENTION.fullmatch(message)
            if not is_only_a_path:
                # The address of a page at a gateway works everywhere.
                text = message.replace("{address}/docs/", "")
                assert not MENTION.search(POINTER.sub("", text)), f'{module}: write "see" before the page'


def test_the_manual_is_small() -> None:
    assert sum(file.stat().st_size for file in manual_pages().values()) <= MAX_MANUAL_BYTES


@pytest.mark.skipif(not (ROOT / ".git").exists(), reason="git lists the pages")
def test_all_pages_together_are_short() -> None:
    pages = ("*.md", ":!docs/reference", ":!tests", ":!*/THIRD_PARTY_LICENSES.md")
    names = subprocess.check_output(["git", "ls-files", *pages], cwd=ROOT, text=True).splitlines()
    assert "README.md" in names
    assert sum(len((ROOT / name).read_text().split()) for name in names) <= MAX_WORDS


@pytest.fixture
def installed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(manual, "INSTALLED_MANUAL", ROOT)


@pytest.mark.usefixtures("installed")
def test_a_path_is_shown_but_not_stored() -> None:
    error = FedbusError("no such scheme", hint="see docs/use/data.md")
    assert error.hint == "see docs/use/data.md"
    record = logging.makeLogRecord({"msg": error.hint, "levelno": logging.INFO})
    logged = [formatter("site").format(record) for formatter in (LineFormatter, JsonFormatter)]
    for shown in (*error.__notes__, *logged, PlainConsole().render_str(error.hint).plain):
        assert f"see {ROOT}/docs/use/data.md" in shown
    assert with_package_pages(error.hint) == "see fedbus/manual/docs/use/data.md of the installed package"


@pytest.mark.usefixtures("installed")
@pytest.mark.parametrize(
    "text", ["skipped docs/use/data.md", "see my/docs/use/data.md", "see docs/mine.md", f"see docs/{'a' * 300}.md"]
)
def test_other_files_keep_their_names(text: str) -> None:
    assert with_local_pages(text) == text


def test_notes_of_an_operator_are_no_pages_of_the_manual(tmp_path, monkeypatch) -> None:
    (tmp_path / "docs").mkdir()
    (tmp_path / "README.md").write_text("[guide](docs/guide.md#top)")
    (tmp_path / "docs/guide.md").write_text("[back](../README.md)")
    (tmp_path / "docs/notes.md").write_text("the tokens of our sites")
    monkeypatch.setattr("fedbus.bus.manual.INSTALLED_MANUAL", tmp_path)
    assert list(manual_pages()) == ["README.md", "docs/guide.md"]
