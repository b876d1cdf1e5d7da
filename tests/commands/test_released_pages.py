"""The Python programs of the release's README and guides run with today's code, among the commands of their pages."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.commands.conftest import ROOT, Shell
from tests.commands.test_own_agents import follow
from tests.commands.test_pages import ELSEWHERE, follow_page, reading
from tests.stored.released_manual import released_files

AGENTS = "docs/use/agents.md"
NEED_MORE = {*ELSEWHERE, "browser_client/package/README.md"}
"""Pages that need more than a folder, such as a web page. Today's versions have tests of their own."""


def programs_of(page: str) -> set[str]:
    return {block.text for block in reading.blocks(page) if block.language == "python" and not block.not_run}


PAGES = {name: page for name, page in released_files().items() if name.endswith(".md") and programs_of(page)}


@pytest.mark.docs
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("name", sorted(PAGES.keys() - NEED_MORE))
@pytest.mark.in_ci(
    "docs/browsers/labels.md", "docs/operate/security.md", "docs/reference/protocol.md", "docs/sites/studies.md"
)
def test_a_page_works_as_printed(name: str, tmp_path: Path, request: pytest.FixtureRequest) -> None:
    # Sites now ask before they send anything, so the changelog tells scripts to pass this option.
    page = re.sub(r"(?m)^(fedbus site join .* -o \w+)", r"\1 --no-ask", PAGES[name])
    follow_page(name, page, tmp_path, request)


@pytest.mark.docs
@pytest.mark.timeout(400)
@pytest.mark.full
@pytest.mark.usefixtures("programs_with_fedbus")
async def test_the_own_agents_of_the_guide_work(shell: Shell) -> None:
    replacing = PAGES[AGENTS].partition("## Replace a built-in agent")[2].partition("## With any NATS client")[0]
    _, said = await follow(shell, replacing)
    assert "2 passed" in said["test_agents.py"]
    assert "identical to the recorded one" in said["replay"]


@pytest.mark.parametrize("name", sorted(PAGES.keys() & NEED_MORE))
def test_the_tests_of_todays_pages_run_the_other_programs(name: str) -> None:
    """If you change such a program on today's page, add a test here that runs the released one."""
    released, today = (re.sub(r"(?m)(?<=\S)  # .*", "", page) for page in (PAGES[name], (ROOT / name).read_text()))
    changed = programs_of(released) - programs_of(today)
    assert [program.splitlines()[0] for program in changed] == (["# label.py"] if name == AGENTS else [])
