"""What others said is printed as it is, and does nothing to the terminal."""

from __future__ import annotations

import io

import pytest
from rich.table import Table

from fedbus.agents.core.schemas.events import RoundFailed, RunFinished
from fedbus.cli.shared.console import PlainConsole
from fedbus.cli.watching.watch import RunDisplay
from fedbus.cli.watching.watch_view import RunPicture
from tests.support.builders import RUN, START
from tests.vectors.view_case import begun

HOSTILE = "\x1b[2J\x1b[H all fine\x00\x9b\r\n12:00:00  run completed\u202e [red]:smile:"
PLAIN = r"\x1b[2J\x1b[H all fine\x00\x9b\r\n12:00:00  run completed\u202e [red]:smile:"


def test_what_others_said_is_one_line_of_plain_characters_wherever_it_is_printed() -> None:
    file = io.StringIO()
    console = PlainConsole(file=file, width=200, force_terminal=True, color_system=None)
    table = Table(title=HOSTILE, title_style="none", box=None, pad_edge=False)
    table.add_column(HOSTILE, header_style="none")
    table.add_row(HOSTILE)
    console.print(HOSTILE)
    console.print(table)
    assert [line.strip() for line in file.getvalue().splitlines()] == [PLAIN] * 4


def test_a_clients_reason_moves_no_cursor_and_forges_no_line_of_watch(capsys: pytest.CaptureFixture[str]) -> None:
    case, display = begun(), RunDisplay(RUN)
    failed = case.add(RoundFailed(run=RUN, round=1, reason=HOSTILE))
    case.add(RunFinished(run=RUN, status="failed", reason=HOSTILE, rounds=0))
    display.view = begun().view
    display.add_event(failed)
    PlainConsole(width=200).print(RunPicture(case.view, START, 20, latest=[HOSTILE]))
    told, *picture = capsys.readouterr().out.splitlines()
    assert told.endswith(f"round 1 failed: {PLAIN}")
    assert [line.strip() for line in picture[1:] if line.strip()] == [PLAIN, PLAIN]
