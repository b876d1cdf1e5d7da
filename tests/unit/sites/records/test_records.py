"""The files that a site keeps: its audit trail, the states of rounds, and what it has found in its data."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from fedbus.agents.core.schemas.protection import ProtectionSpec
from fedbus.agents.core.schemas.real_users import PROBLEMS
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.sites.approvals.audit_text import audit_lines
from fedbus.sites.examples.doubts import PersonCounts, Reading, classes_to_report, doubts_of
from fedbus.sites.participant import RoundFiles
from fedbus.sites.process.folder import open_for_operator
from fedbus.sites.records import audit
from fedbus.sites.records.file_versions import stamp_of
from fedbus.sites.records.study_book import Request, StudyBook
from tests.support.builders import config

REQUEST = Request(name="heart", by="ada", digest="0" * 64, lines=[])
SCORED = {"run": "heart", "round": 3}
SETUP = SimpleNamespace(keeps_scores=False, code=None)


@pytest.mark.parametrize(
    ("to", "message", "facts"),
    [
        ("/site/summary", {"columns": [{"name": "age"}, {"name": "ward"}]}, ["age, ward"]),
        ("/site/status", {"withheld": "declined", "budget": {"epsilon": 3, "left": 2.5}}, ["2.5"]),
        ("/site/joined", {"run": "heart", "examples": 1234}, ["heart", "1,234"]),
        ("/site/joined", {"run": "heart", "problem": "other_run"}, ["heart", PROBLEMS["other_run"]]),
        ("/site/evaluations", {"event": SCORED | {"examples": 41}}, ["heart", "round 3", "41"]),
        ("/site/evaluations", {"event": SCORED | {"problem": "kept"}}, ["round 3", PROBLEMS["kept"]]),
        ("/site/evaluations", {"event": SCORED | {"description": {"rows": 41}}}, ["mean"]),
        ("/site/evaluations", {"event": SCORED | {"problem": "last_only"}}, None),
        ("/site/later", {}, ["/site/later"]),
        ("/ws", {"sha256": "ab" * 32, "size": 5678}, ["heart", "round 3", "5,678", "ab" * 6]),
        ("/ws", {"type": "hello", "client": "bern"}, ["bern"]),
        ("/ws", {"type": "task.failed", "reason": "it is late"}, ["it is late"]),
        ("/ws", {"type": "later"}, ["later"]),
        ("/ws", {"type": "ready"}, None),
    ],
)
def test_the_trail_shows_each_message_that_is_not_routine(tmp_path, to, message, facts) -> None:
    audit.append_entry(tmp_path, {"to": to, "message": message, **SCORED})
    lines = [*audit_lines(tmp_path)]
    assert len(lines) == (0 if facts is None else 1)
    assert all(fact in lines[0] for fact in facts or ())
    assert audit.has_released(tmp_path) == (to in ("/site/summary", "/site/evaluations"))


def test_half_a_line_spoils_no_later_entry(tmp_path: Path) -> None:
    with pytest.raises(WrongUsageError):
        open_for_operator(tmp_path)
    audit.write_note(tmp_path, "refused", by="ada")
    with (tmp_path / audit.SENT_LOG).open("a") as log:
        log.write('[]\n{"note": "refused", "by')
    audit.write_note(tmp_path, "refused", by="bob")
    audit.write_note(tmp_path, "asked", by="eve", study="refused")
    assert [entry["by"] for entry in audit.entries_in(tmp_path)] == ["ada", "bob", "eve"]
    assert audit.last_note(tmp_path, "refused")["by"] == "bob"
    assert ["damaged" in line for line in audit_lines(tmp_path)] == [False, True, True, False, False]


def test_a_study_ends_once_until_it_is_asked_for_again(tmp_path: Path) -> None:
    book = StudyBook(tmp_path)
    book.note_progress("unknown", "finished", is_over=True)
    book.enter(REQUEST)
    for progress, is_over in (("round 1", False), ("finished", True), ("round 2", False), ("failed", True)):
        book.note_progress("heart", progress, is_over=is_over)
    assert [(request.progress, request.is_over) for request in book.requests()] == [("finished", True)]
    assert not book.enter(REQUEST).is_over
    assert [entry["note"] for entry in audit.entries_in(tmp_path)] == ["asked", "ended"]


@pytest.mark.parametrize("at_stake", ["", "analysis 2"])
def test_small_cells_cannot_be_approved_after_their_refusal_has_left(tmp_path: Path, at_stake: str) -> None:
    book = StudyBook(tmp_path)
    book.enter(REQUEST)
    book.note_cells("heart", ["3 rows"], [], at_stake)
    book.note_update_without_small_cells("heart")
    book.decide(REQUEST, approves=True, with_small_cells=True)
    assert book.approves_small_cells(book.enter(REQUEST)) == (not at_stake)
    assert not book.approves_small_cells(book.ask_again(REQUEST))


def test_a_round_gets_the_newest_state_before_it_and_dropping_spares_that(tmp_path: Path) -> None:
    states, others = RoundFiles(tmp_path, "state"), RoundFiles(tmp_path, "alone")
    for number in (2, 10, 9, 5, 12):
        states.write(number, b"%d" % number)
    others.write(1, b"other")
    assert [states.newest(last) for last in (1, 2, 8, 9, 11)] == [None, b"2", b"5", b"9", b"10"]
    assert states.of(8) is None
    states.drop_outdated(8)
    assert states.rounds() == [5, 9, 10, 12]
    states.drop_outdated(9)
    states.drop_from(12)
    assert (states.rounds(), others.rounds()) == ([9, 10], [1])


def test_a_folder_changes_with_its_data_and_not_with_the_records_among_them(tmp_path: Path) -> None:
    def changes(name: str) -> bool:
        before = stamp_of([tmp_path])
        (tmp_path / name).parent.mkdir(exist_ok=True)
        with (tmp_path / name).open("a") as file:
            file.write("x")
        return stamp_of([tmp_path]) != before

    assert not any(map(changes, ["sent.jsonl", "site.log", "nohup.out", ".studies/asks"]))
    assert all(map(changes, ["cats/1.png", "cats/1.png", "back.log/1.png"]))


def run_with(folder: Path, settings: dict | None = None, *, lacks_classes: bool = True, **found) -> SimpleNamespace:
    """Return a run for which the site has read its data."""
    started = SimpleNamespace(config=config().model_copy(update=settings), lacks_classes=lacks_classes)
    run = SimpleNamespace(folder=folder, started=started, dataset=SimpleNamespace(classes=("a", "b", "c")))
    Reading(**{"fingerprint": 1, "findings": (), "trains": True, "classes": (0, 2)} | found).write(run)
    return run


def test_findings_leave_as_codes_and_only_beside_scores(tmp_path: Path) -> None:
    run = run_with(tmp_path, findings=("users", "persons", "leak", "copies", "time", "a column named hiv"))
    assert doubts_of(SETUP, run) == ("persons", "leak", "copies", "time", "other_finding")
    assert doubts_of(SimpleNamespace(keeps_scores=True), run) == ()
    persons = PersonCounts(training=3, held_out=2, smaller_half=1)
    assert doubts_of(SETUP, run_with(tmp_path, trains=False, persons=persons)) == ("few_persons",)


def test_changed_data_stay_a_doubt_after_the_change_is_undone(tmp_path: Path) -> None:
    doubts = [doubts_of(SETUP, run_with(tmp_path, fingerprint=number)) for number in (1, 1, 2, 1)]
    assert doubts == [(), (), ("changed_data",), ("changed_data",)]


def test_a_site_names_its_classes_only_if_the_run_needs_them_and_has_no_masks(tmp_path: Path) -> None:
    assert classes_to_report(SETUP, run_with(tmp_path)) == (0, 2)
    assert classes_to_report(SETUP, run_with(tmp_path, lacks_classes=False, trains=False)) == ()
    assert classes_to_report(SETUP, run_with(tmp_path, lacks_classes=False)) is None
    assert classes_to_report(SimpleNamespace(code="study.py"), run_with(tmp_path, trains=False)) is None
    for settings in ({"protection": ProtectionSpec()}, {"strategy": "class-sums"}, {"kind": "text"}):
        assert classes_to_report(SETUP, run_with(tmp_path, settings)) is None
