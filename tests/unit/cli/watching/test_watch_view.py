"""The live picture of a run: what it says, and that it fits every terminal."""

from __future__ import annotations

import io
import time
from collections.abc import Sequence
from datetime import timedelta
from typing import Any

import pytest
from rich.cells import cell_len

from fedbus.agents.core.schemas.events import ModelEvaluated, RoundFailed, RoundStarted, RunFinished
from fedbus.agents.core.schemas.results import Score
from fedbus.bus.recording.files import RecordingContent
from fedbus.cli.shared.console import PlainConsole
from fedbus.cli.watching.waiting_lines import progress_line, waiting_line
from fedbus.cli.watching.watch_view import RunPicture
from fedbus.runs.views.pace import time_left
from fedbus.runs.views.run import RunView
from fedbus.status.advice import NO_CLIENT
from tests.support.builders import ANY_REF, RUN, START
from tests.unit.reports.runs import a_run
from tests.vectors.run_views import interrupted
from tests.vectors.view_case import Case, begun, plan_round, rejection, update

SIZES = [(60, 15), (60, 24), (80, 24), (100, 40), (116, 30), (240, 100)]
LATEST = [f"00:00:{at:02}  round 1: {'something with a long story ' * 9}" for at in range(50)]


def drawn(
    view: RunView, *, width: int = 100, height: int = 40, after_s: float = 30, latest: Sequence[str] = (), **more: Any
) -> list[str]:
    console = PlainConsole(file=io.StringIO(), width=width, height=height, **more)
    console.print(RunPicture(view, START + timedelta(seconds=after_s), height, latest))
    assert isinstance(console.file, io.StringIO)
    return console.file.getvalue().splitlines()


def at_work(users: int = 10) -> Case:
    """A round with an update, a refused one, and a client at work."""
    case = begun(users=users)
    case.add(base_scored())
    case.add(update("u0"))
    case.add(rejection("u1", "upload-1", "digest"))
    case.note("u2", "tab-2", loss=0.5)
    return case


def base_scored() -> ModelEvaluated:
    score = Score(accuracy=0.5, loss=1.5)
    return ModelEvaluated(
        run=RUN, round=0, model=ANY_REF.sha256, images=10, base=score, updated=score, details=ANY_REF
    )  # fmt: skip


def test_an_open_round_shows_how_far_it_is_and_who_does_what() -> None:
    lines = drawn(at_work().view, after_s=10)
    assert lines[:2] == [f"{RUN}: running, 0 of 2 rounds done, 0:09", "waiting for 1 more update of round 1"]
    assert lines[2].startswith("round 1  ━━━━━━━━━━━━━━━━━━━━──")
    assert lines[2].endswith("1 of 2 updates, about 10 s to go")
    assert lines[3] == "users    ▓▒░░░░░░░×"
    assert lines[4].strip() == "▓ 1 uploaded  ▒ 1 working  ░ 7 assigned  × 1 rejected"
    assert "base     accuracy 50.0%, loss 1.500" in lines
    assert ["tab-2", "u2", "training", "3", "0", "0.500"] in [line.split() for line in lines]


def test_each_wait_is_said_in_words(recorded_run: RecordingContent) -> None:
    view, said = RunView(recorded_run.run), dict[str, None]()
    for stored in recorded_run.events[:-1]:
        view.fold(stored)
        said[waiting_line(view)] = None
    assert list(said) == [
        *(f"labelling: {count} of 4 users" for count in range(4)),
        "waiting for the plan of round 1",
        "round 1: waiting for a device",
        *(f"waiting for {some} of round 1" for some in ("2 more updates", "1 more update")),
        "round 1 has reached its quorum and is closing",
        "waiting for the model of round 1",
        "waiting for round 2",
        "waiting for the plan of round 2",
        "round 2: waiting for a device",
        *(f"waiting for {some} of round 2" for some in ("2 more updates", "1 more update")),
        "round 2 has reached its quorum and is closing",
        "waiting for the model of round 2",
        "waiting for the evaluation of round 2",
        "waiting for its end",
    ]
    assert waiting_line(begun(plan=False).view) == "waiting for its first round; start it with: fedbus round start run"


def test_before_the_first_update_a_line_has_what_the_clients_have_done() -> None:
    case = begun(users=3)
    case.note("u0", "tab-1", phase="predict", images_seen=2)
    case.note("u1", "tab-2", phase="train", images_seen=2, trained_images=1)
    line = progress_line(case.view, START + timedelta(minutes=2))
    assert line == "round 1: 2 clients work on the first tasks; 4 of 4 images predicted, 1 trained"


def test_a_round_that_is_requested_ahead_does_not_replace_the_open_one_in_the_line() -> None:
    case = at_work()
    case.add(update("u3"))
    now = case.stream.events[-1].time + timedelta(seconds=2)
    before = progress_line(case.view, now)
    case.add(RoundStarted(run=RUN, round=2))
    assert "to go" in before
    assert progress_line(case.view, now) == before


def test_later_rounds_are_expected_to_take_as_long_as_the_latest_one() -> None:
    stream, _ = a_run(rounds=1, finished=False)
    case = Case(RunView.of(stream.events), stream)
    rounds = case.view.rounds_planned
    (took,) = [round_.seconds for round_ in case.view.rounds.values()]
    assert took is not None
    assert time_left(case.view, stream.events[-1].time) == (None, took * (rounds - 1))


def test_neither_a_pause_nor_a_slow_first_round_lengthens_the_expected_time() -> None:
    before, after, in_a_pause, _, in_round_2 = (seen["left"] for seen in interrupted().views)
    assert (before["round"], after["round"]) == pytest.approx((60, 40), abs=2)
    assert in_a_pause["round"] is None
    # The nine other rounds together take less time than the first one.
    assert in_round_2["run"] < 80


def test_the_last_picture_is_calm_and_has_each_model(recorded_run: RecordingContent) -> None:
    lines = drawn(RunView.of(recorded_run.events))
    assert lines[0] == f"{recorded_run.run}: completed, 2 of 2 rounds, 0:08"
    assert lines[1] == "total    6 updates, 84 images trained"
    assert [line.split()[:3] for line in lines[-3:]] == [
        ["base", "40.0%", "67.8%"],
        ["1", "80.0%", "72.5%"],
        ["2", "best", "74.2%"],
    ]
    assert "best 74.2%" in lines[-1]


def test_a_run_that_was_cancelled_counts_nothing_down() -> None:
    case = at_work()
    case.add(RunFinished(run=RUN, status="cancelled", reason="enough", rounds=0))
    lines = drawn(case.view)
    assert lines[1:] == [
        "enough",
        "total    1 update, 1 rejected, 14 images trained",
        "base     accuracy 50.0%, loss 1.500",
    ]


def test_a_run_that_failed_is_shown_with_its_whole_reason() -> None:
    case, reason = begun(), "the model cannot be made: " + "the chunks are gone " * 8
    case.add(RoundFailed(run=RUN, round=1, reason=reason, code="object_missing"))
    case.add(RunFinished(run=RUN, status="failed", reason=reason, rounds=0))
    lines = drawn(case.view, width=60)
    assert lines[0].startswith(f"{RUN}: failed, 0 of 2 rounds")
    assert "".join(" ".join(lines[1:]).split()) == "".join(f"{reason}[object_missing]".split())


@pytest.mark.parametrize(("width", "height"), SIZES)
def test_the_picture_fits_and_has_every_part(width: int, height: int) -> None:
    stream, _ = a_run(rounds=30, finished=False)
    lines = drawn(RunView.of(stream.events), width=width, height=height, latest=LATEST)
    assert len(lines) <= height
    assert max(map(cell_len, lines)) <= width
    lines = drawn(at_work(400).view, width=width, height=height, latest=LATEST)
    assert len(lines) <= height
    assert max(map(cell_len, lines)) <= width
    for part in ("waiting for", "round 1 ", "users ", "speed ", "base ", "1 client working", "00:00:49"):
        assert any(part in line for line in lines), part


@pytest.mark.parametrize("more", [{"legacy_windows": True}, {"file": io.TextIOWrapper(io.BytesIO(), "ascii")}])
def test_a_font_or_encoding_without_blocks_gets_letters(more: dict[str, Any]) -> None:
    console = PlainConsole(width=80, height=24, **more)
    stream, _ = a_run(rounds=3, finished=False)
    for view in (at_work().view, RunView.of(stream.events)):
        with console.capture() as capture:
            console.print(RunPicture(view, START, 24, ["00:00:01  über"]))
        assert set("▁▂▃▄▅▆▇█▓▒░━─×") & set(capture.get()) == set()
        if "file" in more:
            assert capture.get().isascii()


def test_a_picture_of_ten_thousand_rounds_takes_a_moment() -> None:
    case = begun(users=1_000, rounds=10_000)
    view = case.view
    first = view.rounds[1]
    for number in range(2, 10_001):
        view.rounds[number] = first
    began = time.process_time()
    drawn(view, latest=LATEST)
    assert time.process_time() - began < 1


def test_the_next_round_is_awaited_with_the_users_of_the_last_one_at_rest() -> None:
    case = begun(users=3)
    case.add(RoundStarted(run=RUN, round=2))
    assert "waiting for the plan of round 2" in drawn(case.view)
    plan_round(case, 2, 2)
    assert any("░ 2 assigned  · 1 labelled" in line for line in drawn(case.view))


def test_what_is_missing_stands_in_the_picture_in_full() -> None:
    picture = RunPicture(at_work().view, START + timedelta(seconds=10), 15, obstacles=[NO_CLIENT])
    console = PlainConsole(file=io.StringIO(), width=60)
    console.print(picture)
    assert isinstance(console.file, io.StringIO)
    assert "to go" not in console.file.getvalue()
    assert str(NO_CLIENT) in " ".join(console.file.getvalue().split())
