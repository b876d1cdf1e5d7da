"""pyright finds and renames names in the real files, although imports reach them through the links in ``fedbus/``."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.language_server import editor_in
from tests.support.packages import PACKAGES

pytestmark = pytest.mark.large
ROOT = Path(__file__).resolve().parents[3]
NAME = "staleness_factor"
DEFINING = "agents/core/rounds/update_scaling.py"
USING = "agents/core/rounds/round_sum.py"


@pytest.fixture(scope="module")
def editor():
    subprocess.run([sys.executable, ROOT / ".ci/editor_stubs.py"], check=True)
    with editor_in(ROOT) as started:
        yield started


def test_go_to_definition_opens_the_real_file(editor):
    assert editor.definitions(USING, f"{NAME}(") == [DEFINING]
    assert editor.definitions("fedbus/api/session.py", "Bus\n") == ["bus/client.py"]


@pytest.mark.parametrize("start", [DEFINING, USING])
@pytest.mark.full
def test_a_rename_changes_each_use_once(editor, start):
    expected = {}
    for path in (path for folder in (*PACKAGES, "tests") for path in (ROOT / folder).rglob("*.py")):
        if uses := re.findall(rf'\b{NAME}\b(?!["`])', path.read_text()):
            expected[str(path.relative_to(ROOT))] = len(uses)
    assert expected.keys() >= {DEFINING, USING}
    assert editor.renamed(start, f"{NAME}(") == expected
