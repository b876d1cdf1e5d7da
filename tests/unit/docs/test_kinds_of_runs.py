"""Displays ask what a run's view has, and never which kind of run it is."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.support.packages import PACKAGES

ROOT = Path(__file__).parents[3]
SOURCES = [
    *ROOT.glob("fedbus/*.py"),
    *(path for folder in PACKAGES for path in (ROOT / folder).rglob("*.py")),
    *(path for path in (ROOT / "browser_client/src").rglob("*.ts*") if path.parent.name != "generated"),
]

DISPLAYS = (
    "agents/core/views/",
    "fedbus/runs/views/",
    "fedbus/models/",
    "fedbus/reports/",
    "fedbus/statistics/paper/",
    "fedbus/cli/",
    "browser_client/src/dashboard/",
    "browser_client/src/lesson/",
    "browser_client/src/runs/",
    "fedbus/api/results.py",
)
MAY_READ_THE_KIND = (
    # These translate the kind for all displays.
    "agents/core/views/contents.py",
    "agents/core/views/wording.py",
    "browser_client/src/runs/contents.ts",
    "browser_client/src/dashboard/wording.ts",
    # These repeat what agents compute, or load a model.
    "fedbus/replays/",
    "fedbus/replays/scoring.py",
    "fedbus/reports/privacy_audit.py",
    "fedbus/models/run_model.py",
    "fedbus/replays/verify.py",
    "browser_client/src/runs/model_choice.ts",
    # These start runs, or list the settings themselves.
    "fedbus/cli/runs/run_start.py",
    "fedbus/cli/experiments/simulate.py",
    "browser_client/src/runs/settings_table.ts",
)
READS_THE_KIND = re.compile(
    r"""
    \b(config|has)[?!]?\.(visitors|fit|sums)\b
    | (?<!\bin\ )(?<!\bof\ )(?<![\w.])[\w.]*config[?!]?\.sites\b  # A loop over the names is allowed.
    | \.(has_class_sums|sends_sums)\b
    | [=!]=\ (CLASS_SUMS|["']class-sums["'])
    """,
    re.VERBOSE,
)


def test_no_display_reads_the_kind_of_a_run() -> None:
    names = [path.relative_to(ROOT).as_posix() for path in SOURCES]
    displays = [name for name in names if name.startswith(DISPLAYS)]
    reading = [name for name in displays if READS_THE_KIND.search((ROOT / name).read_text())]
    assert [name for name in reading if not name.startswith(MAY_READ_THE_KIND)] == []
    assert all((ROOT / name).exists() for name in (*DISPLAYS, *MAY_READ_THE_KIND))


@pytest.mark.parametrize(
    "code",
    [
        "if view.started.config.visitors:",
        "if started.config.sites:",
        "config.sites.length > 0",
        "view.has.fit ? a : b",
        "not config.has_class_sums",
        "config.strategy === 'class-sums'",
    ],
)
def test_a_question_about_the_kind_is_found(code: str) -> None:
    assert READS_THE_KIND.search(code)
