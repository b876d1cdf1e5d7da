"""An approval is for one content, and the site holds each request to it."""

from dataclasses import replace
from pathlib import Path
from unittest.mock import AsyncMock

import httpx2
import pytest

import fedbus
from fedbus.agents.core.client_protocol.absence import Attendance
from fedbus.agents.core.privacy.client_rules import ClientPolicy
from fedbus.agents.core.rounds.helper_rules import statement_for
from fedbus.agents.core.rounds.task_specs import learning_rate_of, round_spec
from fedbus.agents.core.schemas.events import TaskAssigned, UserEvaluated, UserJoined
from fedbus.agents.core.schemas.protection import ProtectionSpec
from fedbus.agents.core.schemas.run_config import QuorumSpec
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.cli.shared.console import console
from fedbus.cli.sites.site_studies import approve, refuse, studies
from fedbus.data.tables.schema import CategoryColumn, NumberColumn
from fedbus.sites.approvals.audit_text import audit_lines
from fedbus.sites.approvals.consent import Consent, PausedError
from fedbus.sites.approvals.study_request import SiteTerms, run_request
from fedbus.sites.connection import SiteGateway, SiteSocket
from fedbus.sites.learner import SiteProblemError, SiteRun, SiteSetup
from fedbus.sites.learners.opening import check_terms, open_learner
from fedbus.sites.records.audit import SENT_LOG
from fedbus.sites.records.budget import RowBudget
from fedbus.sites.records.study_book import SUMMARY, Request, StudyBook
from tests.support.builders import ANY_REF, BASE_REF, config, run_started
from tests.unit.agents.core.privacy.protected_run import HELPERS, protected_config
from tests.unit.sites.examples.test_site_data import SCHEMA, agree, code_run, own_folder, patients, site

__all__ = ["own_folder"]
BOOK = StudyBook(Path())
TERMS = SiteTerms("https://fl.example", SiteSetup(Path("lyon.csv")), ClientPolicy())
TASK = TaskAssigned(run="heart", round=1, user="lyon", labels=(), spec=ANY_REF, seed=1)


def configured(run: SiteRun, **settings: object) -> SiteRun:
    config = run.started.config.model_copy(update=settings)
    return replace(run, started=run.started.model_copy(update={"run": "heart", "config": config}))


@pytest.fixture
def run() -> SiteRun:
    agree(site("lyon", patients()))
    BOOK.set_asking(True)
    return configured(code_run(), rounds=2)


def asked(run: SiteRun, start_id: str = "first", terms: SiteTerms = TERMS) -> Consent:
    return Consent(BOOK, BOOK.enter(run_request(terms, run, start_id)))


def admit(run: SiteRun, number: int = 1, seed: int = 1, **changes: object) -> None:
    spec = round_spec(run.started, number, ANY_REF, learning_rate_of(run.started.config, number))
    task = TASK.model_copy(update={"round": number, "seed": seed})
    asked(run).admit_task(run.started, task, spec.model_copy(update=changes), ())


def test_other_content_asks_again_and_cannot_be_approved_unseen(run: SiteRun) -> None:
    assert asked(run).lacking == "undecided"
    approve("heart")
    assert asked(run).lacking is None
    assert asked(run, "second").lacking
    assert asked(run, terms=replace(TERMS, coordinator="https://other.example")).lacking
    assert asked(run, terms=replace(TERMS, setup=replace(TERMS.setup, min_count=1))).lacking
    studies("heart")
    swapped = asked(configured(run, rounds=99))
    with pytest.raises(WrongUsageError, match="has changed"):
        approve("heart")
    assert swapped.lacking


@pytest.mark.parametrize(
    ("fit", "shared", "waits"),
    [("linear", None, True), ("linear", 9, True), ("linear", 10, False), ("additive", None, False)],
)
def test_a_plain_approval_says_whether_the_site_waits_for_small_cells(
    run: SiteRun, capsys: pytest.CaptureFixture, fit: str, shared: int | None, waits: bool
) -> None:
    run = configured(run, fit=fit, share_min_count=shared) if shared else configured(run, fit=fit)
    asked(run, terms=replace(TERMS, setup=replace(TERMS.setup, shares_min_count=True)))
    BOOK.note_cells("heart", ["'ward': 'other' in 4 rows"], [])
    approve("heart")
    said = capsys.readouterr().out
    assert ("still waits" in said) == waits
    assert ("fedbus site approve heart --small-cells" in said) == waits
    studies("heart")
    assert "to decide" not in capsys.readouterr().out
    approve("heart", small_cells=True)
    assert "goes on" in capsys.readouterr().out


def test_the_scores_of_a_network_have_small_cells_to_approve(run: SiteRun, capsys: pytest.CaptureFixture) -> None:
    consent = asked(run)
    studies("heart")
    assert "fedbus site approve heart --small-cells" in capsys.readouterr().out
    approve("heart")
    assert not consent.approves_small_cells
    approve("heart", small_cells=True)
    assert consent.approves_small_cells


def test_a_refusal_holds_at_a_site_that_no_longer_asks(run: SiteRun) -> None:
    BOOK.set_asking(False)
    assert asked(run).lacking is None
    refuse("heart")
    assert asked(run).lacking == "declined"
    assert asked(run, "second").lacking == "undecided"


def test_a_task_must_have_the_approved_settings_rounds_and_masks(run: SiteRun) -> None:
    asked(run)
    approve("heart")
    for changes in ({"batch_size": 1}, {"learning_rate": 9.0}, {"control": ANY_REF}, {"number": 3}):
        with pytest.raises(SiteProblemError, match="the study"):
            admit(run, **changes)
    asked(masked := configured(run, protection=ProtectionSpec(enabled=True)))
    studies("heart")
    approve("heart")
    with pytest.raises(SiteProblemError, match="helpers"):
        admit(masked)


def test_more_answers_than_approved_need_a_new_approval(run: SiteRun) -> None:
    asked(run)
    approve("heart")
    for seed in (1, 2, 2):
        admit(run, seed=seed)
    with pytest.raises(PausedError):
        admit(run, seed=3)
    assert asked(run).lacking == "undecided"
    studies("heart")
    approve("heart")
    *models, surplus = (ANY_REF.model_copy(update={"sha256": digit * 64}) for digit in "1234")
    for model in models:
        asked(run).admit_model(run.started, 1, model)
    with pytest.raises(PausedError):
        asked(run).admit_model(run.started, 1, surplus)


async def test_a_refusal_stops_a_repeated_message_and_the_next_frame_of_an_update(run: SiteRun) -> None:
    consent = asked(run)
    approve("heart")

    def refuse_during_outage(request: httpx2.Request) -> httpx2.Response:
        assert not consent.lacking
        refuse("heart")
        raise httpx2.ConnectError("away")

    async with httpx2.AsyncClient(transport=httpx2.MockTransport(refuse_during_outage), base_url="http://mock") as http:
        gateway = SiteGateway(http, [].append)
        with pytest.raises(PausedError):
            await gateway.send(UserJoined(run="heart", user="lyon", examples=7), consent.check)
    wire = AsyncMock()
    with pytest.raises(PausedError):
        await SiteSocket(wire, gateway).for_update(TASK, consent.check).send(b"chunk")
    wire.send.assert_not_called()


def test_screen_and_audit_hide_no_category_or_missing_value_code(run: SiteRun, capsys: pytest.CaptureFixture) -> None:
    words = (*(f"ward{number}" for number in range(48)), "long " * 30 + "Zebulon", "\x1b[2J\nnoise: much")
    columns = CategoryColumn(name="ward", categories=words), NumberColumn(name="age", low=0, high=1, gap_codes=(61.25,))
    table = run.dataset.table.model_copy(update={"columns": columns})
    Path(SENT_LOG).write_text('{"time": "20')
    asked(replace(run, dataset=run.dataset.model_copy(update={"table": table})))
    studies("heart")
    for text in (capsys.readouterr().out, "\n".join(audit_lines(Path()))):
        assert all(part in text for part in ("ward47", "Zebulon", "61.25", "secure aggregation: none", "up to 2 times"))
        assert "\x1b" not in text
        assert "\nnoise: much" not in text


def test_a_quorum_waits_for_an_undecided_site_until_the_deadline(run: SiteRun) -> None:
    started = configured(run, sites=("bern", "lyon", "oslo"), quorum=QuorumSpec(fraction=0.3, deadline_s=60)).started
    attendance = Attendance(started)
    attendance.fold(UserEvaluated(run="heart", round=0, user="lyon", model=started.base_model.sha256, problem="kept"))
    attendance.fold(UserJoined(run="heart", user="bern", problem="undecided"))
    attendance.fold(UserJoined(run="heart", user="oslo", problem="declined"))
    excused = [[event.user for event in attendance.excuses(lambda *_: None, now)] for now in (100, 159, 160)]
    assert excused == [["oslo"], ["oslo"], ["bern", "oslo"]]


def test_class_sums_need_an_approval_of_class_sums_and_leave_once(run: SiteRun) -> None:
    asked(run)
    approve("heart")
    with pytest.raises(SiteProblemError, match=r"differs.*: sums"):
        admit(run, sums=9)
    asked(with_sums := configured(run, strategy="class-sums", rounds=1))
    studies("heart")
    approve("heart")
    admit(with_sums, sums=9)
    with pytest.raises(PausedError):
        admit(with_sums, seed=2, sums=9)


def test_a_site_with_a_budget_refuses_class_sums(run: SiteRun) -> None:
    setup = replace(TERMS.setup, budget=RowBudget(Path(), 3.0))
    with_sums = configured(run, strategy="class-sums", code_digest="")
    for step in (check_terms, open_learner):
        with pytest.raises(SiteProblemError, match="differential privacy needs"):
            step(setup, with_sums)


def with_teacher(run: SiteRun, **settings: object) -> SiteRun:
    labelling = run.started.config.labelling.model_copy(update={"provider": "model"})
    run = configured(run, strategy="class-sums", code_digest="", labelling=labelling, sites=("lyon",), **settings)
    return replace(run, dataset=run.dataset.model_copy(update={"table": None, "teacher": ANY_REF}))


@pytest.mark.parametrize(
    ("option", "problem", "advice"),
    [
        ({"budget": RowBudget(Path(), 3.0)}, "needs_noise", "without --epsilon"),
        ({"code": "a.py"}, "other_code", "--forget code"),
    ],
)
def test_a_site_with_a_budget_or_own_code_refuses_a_teacher(
    run: SiteRun, option: dict, problem: str, advice: str
) -> None:
    terms = replace(TERMS, setup=replace(TERMS.setup, **option))
    assert run_request(terms, with_teacher(run), "first").lines
    with pytest.raises(SiteProblemError) as refusal:
        check_terms(terms.setup, with_teacher(run))
    assert refusal.value.problem == problem
    assert advice in refusal.value.hint


def test_the_request_of_a_run_with_a_teacher_follows_masks_and_kept_scores(run: SiteRun) -> None:
    def topics(terms: SiteTerms = TERMS, **settings: object) -> set[str]:
        return {line.partition(":")[0] for line in run_request(terms, with_teacher(run, **settings), "first").lines}

    assert topics() >= {"stays here", "groups", "reveals", "reveals over time", "sends for each model"}
    assert topics(protection=ProtectionSpec()) - topics() == {"reveals despite secure aggregation"}
    keeping = replace(TERMS, setup=replace(TERMS.setup, keeps_scores=True))
    assert topics() ^ topics(keeping) == {"scores", "sends for each model"}


@pytest.mark.quick
def test_a_request_says_what_depends_on_the_kind_of_run(run: SiteRun) -> None:
    dataset = run.dataset.model_copy(update={"table": None, "examples": None})
    request = run_request(TERMS, replace(run, dataset=dataset), "first")
    assert "label and columns: the site's own code chooses them" in request.lines

    agree(site("lyon", patients().assign(ill=[0, 1] * 100)))
    fit = fedbus.simulate(sites={"lyon": "lyon.csv"}, like=SCHEMA, model="linear", approve_small_cells=True)
    of_network = run.started.model_copy(update={"untrained": True})
    starts = (of_network, fit.recording.view.started)
    screens = [run_request(TERMS, replace(run, started=started), "first").lines for started in starts]
    assert ["which of the model's classes it trains on" in " ".join(lines) for lines in screens] == [True, False]


def entered(digest: str = "first", name: str = "heart") -> Request:
    return BOOK.enter(Request(name=name, by="ada", digest=digest, lines=[]))


def approved(digest: str = "first") -> Consent:
    BOOK.decide(request := entered(digest), approves=True)
    return Consent(BOOK, request)


@pytest.mark.parametrize(
    ("asks", "approves", "verdicts"),
    [
        # The verdicts are for the same content, for other content, for another summary, and after a renewal.
        (True, None, "undecided undecided undecided undecided"),
        (True, True, "approved undecided undecided undecided"),
        (True, False, "declined undecided declined undecided"),
        (False, None, "unasked unasked unasked undecided"),
        (False, True, "approved unasked unasked undecided"),
        (False, False, "declined undecided declined undecided"),
    ],
)
def test_a_decision_covers_one_content_and_a_refusal_outlasts_it(asks: bool, approves: bool | None, verdicts: str):
    BOOK.set_asking(not asks)
    BOOK.set_asking(asks)
    for name in ("heart", SUMMARY) if approves is not None else ():
        BOOK.decide(entered(name=name), approves=approves, with_small_cells=approves)
    requests = [entered(), entered("second"), entered("second", SUMMARY)]
    BOOK.ask_again(entered())
    requests.append(entered())
    assert [BOOK.verdict(request) for request in requests] == verdicts.split()
    assert [BOOK.approves_small_cells(request) for request in requests] == [bool(approves), False, False, False]


@pytest.mark.parametrize(
    ("weaker", "departure"),
    [
        ({"helper": "south"}, "helpers"),
        ({"min_users": 2}, "min_users"),
        ({"noise": 1.499}, "noise"),
        ({"max_participations": 3}, "noise"),
    ],
)
def test_helpers_may_promise_more_than_the_approved_run_but_not_less(weaker: dict, departure: str) -> None:
    started = run_started(protected_config(rounds=5, noise=1.5, max_participations=2))
    spec = round_spec(started, 1, ANY_REF, learning_rate_of(started.config, 1))

    def admit_with(changes: dict) -> None:
        helpers = [statement_for(started, name, "k" * 43).model_copy(update=changes) for name in HELPERS]
        approved().admit_task(started, TASK, spec, helpers)

    admit_with({})
    admit_with({"min_users": 4, "noise": 2, "max_participations": 1})
    with pytest.raises(SiteProblemError, match=f": {departure}\n"):
        admit_with(weaker)


def test_tasks_and_models_are_counted_apart_and_anew_for_each_approval() -> None:
    started = run_started(config(rounds=2))

    def train(consent: Consent, number: int, **changes: object) -> None:
        spec = round_spec(started, number, ANY_REF, learning_rate_of(started.config, number))
        consent.admit_task(started, TASK.model_copy(update={"round": number, **changes}), spec, ())

    for digest, seed in (("first", 1), ("second", 2)):
        consent = approved(digest)
        for number in (0, 1, 2, 2, 1):
            consent.admit_model(started, number, ANY_REF)
            train(consent, max(number, 1), seed=seed)
        with pytest.raises(SiteProblemError):
            consent.admit_model(started, 3, ANY_REF)
        with pytest.raises(SiteProblemError, match="state"):
            train(consent, 1, state=ANY_REF)
    with pytest.raises(PausedError):
        train(consent, 1, seed=2, spec=BASE_REF)
    # The approval has ended, also for what it had covered.
    with pytest.raises(PausedError):
        consent.admit_model(started, 0, ANY_REF)
    assert [consent.why_waiting(has_usable_data=usable) for usable in (False, True)] == ["undecided"] * 2
    assert [approved().why_waiting(has_usable_data=usable) for usable in (False, True)] == ["held_back", None]


def test_the_list_of_studies_keeps_a_name_in_one_line(capsys, monkeypatch) -> None:
    monkeypatch.setattr(console, "_width", 64)
    name = "run-20270109-155113-7b02"
    BOOK.enter(Request(name=name, by="the coordinator", digest=name, lines=[]))
    BOOK.note_progress(name, "waits for the next round")
    studies()
    assert capsys.readouterr().out.splitlines()[1].startswith(f"{name} ")
