"""A site's folder remembers the options that protect it, and its privacy budget."""

from __future__ import annotations

import json
import logging
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from typer import BadParameter
from typer.testing import CliRunner

from fedbus.agents.core.schemas.real_users import SiteRuns
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.cli.main import app
from fedbus.sites.approvals.audit_text import audit_lines
from fedbus.sites.following.context import SiteContext
from fedbus.sites.learner import SiteProblemError
from fedbus.sites.process import service, terminal_log
from fedbus.sites.records.audit import append_entry, entries_in
from fedbus.sites.records.budget import Account, RowBudget
from fedbus.sites.records.study_book import Request, StudyBook
from tests.commands.federation import STUDY, patients

PIN = f"lyon:{'k' * 43}"
DEMANDS = {
    "FEDBUS_REQUIRE_PROTECTION": "1",
    "FEDBUS_MIN_NOISE": "0.5",
    "FEDBUS_MIN_USERS": "4",
    "FEDBUS_MAX_EPSILON": "2",
}
OPTIONS = f"--without age --map ward:north=south --helper {PIN} --keep-scores --min-count 20 --run heart"
LEDGER = Path(".budget/ledger.json")


class Site:
    """Starts ``fedbus site join`` in the present folder, up to the moment in which it could first send something."""

    def __init__(self) -> None:
        self.started: list[SiteContext] = []

    def join(self, options: str = "", **environment: str) -> SiteContext:
        self._invoke(f"http://127.0.0.1:1 --token fb_{'0' * 8}_{'a' * 43} {options}", environment)
        return self.started.pop()

    def show(self, options: str = "") -> dict:
        return json.loads(self._invoke(f"--show {options}", {}))

    def _invoke(self, options: str, environment: dict[str, str]) -> str:
        words = f"site join --data rows.csv {options}"
        done = CliRunner().invoke(app, words, env=environment, catch_exceptions=False, standalone_mode=False)
        assert done.exit_code == 0, done.output
        return done.stdout


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> Iterator[Site]:
    monkeypatch.chdir(tmp_path)
    patients(0).to_csv("rows.csv", index=False)
    site = Site()

    async def introduce(gateway: object, **_: object) -> SiteRuns:
        return SiteRuns(site="bern", runs=())

    async def serve(address: object, context: SiteContext, listed: SiteRuns) -> None:
        site.started.append(context)

    monkeypatch.setattr(service, "_introduce", introduce)
    monkeypatch.setattr(service, "_serve", serve)
    monkeypatch.setattr(terminal_log, "print_logs", lambda: None)
    with caplog.at_level(logging.INFO, "fedbus.sites"):
        yield site


def test_a_start_without_options_has_those_of_earlier_starts_and_so_keeps_its_approvals(site, caplog) -> None:
    first = site.join(OPTIONS, **DEMANDS)
    again = site.join()
    assert (again.setup, again.policy, again.only_run) == (first.setup, first.policy, "heart")
    assert json.dumps(again.terms.choices) == json.dumps(first.terms.choices)
    assert len(again.terms.choices) == 9
    assert "--without age still holds, as before in this folder; --forget without:age ends that" in caplog.text
    summary = site.show()
    assert [column["name"] for column in summary["columns"]] == ["pressure", "ward", "ill"]
    assert summary["min_count"] == 20
    assert "north" not in json.dumps(summary)


def test_further_options_add_to_the_remembered_ones_and_a_new_value_replaces_its_own(site) -> None:
    site.join(OPTIONS)
    site.join(f"--without pressure --helper oslo:{'o' * 43} --map ward:north=west --min-count 15")
    again = site.join()
    assert again.setup.without == ("age", "pressure")
    assert set(again.policy.pins) == {"lyon", "oslo"}
    assert (again.setup.mapping, again.setup.min_count) == (("ward:north=west",), 15)


def test_each_protection_ends_by_its_name_and_the_audit_trail_shows_it(site) -> None:
    site.join(OPTIONS, **DEMANDS)
    names = ["without:age", "map:ward:north", "helper:lyon", "keep-scores", "min-count", "run", *DEMANDS]
    assert site.join("--forget without:age").setup.keeps_scores
    for _ in range(2):
        site.join(" ".join(f"--forget {name}" for name in names))
    again = site.join()
    assert (again.terms.choices, again.only_run) == ({"min_count": 10}, None)
    trail = "\n".join(audit_lines(Path()))
    assert (trail.count("these protections"), trail.count("--without age"), trail.count("--keep-scores")) == (3, 1, 2)


@pytest.mark.parametrize("name", ["age", "without", "keep-scores:x", "epsilon", "ask"])
def test_only_a_protection_can_be_forgotten(site, name: str) -> None:
    with pytest.raises(BadParameter, match="--forget cannot end"):
        site.show(f"--forget {name}")


def test_loosening_options_a_preview_and_a_failed_start_change_no_later_start(site) -> None:
    site.join("--without age --min-count 2 --allow ward")
    assert len(site.show("--forget without:age --without ill")["columns"]) == 3
    with pytest.raises(SiteProblemError, match="no column 'hvi'"):
        site.join("--without hvi")
    assert site.join().terms.choices == {"min_count": 10, "without": ["age"]}


def test_a_site_with_own_code_sends_no_summary_when_that_option_is_left_out(site) -> None:
    Path("study.py").write_text(STUDY)
    site.join("--code study.py")
    with pytest.raises(BadParameter, match=r"--code FILE.*--forget code"):
        site.show()
    assert site.join("--forget code").setup.code is None


def test_a_damaged_record_stops_the_site_and_a_lost_one_comes_from_the_audit_trail(site) -> None:
    first = site.join(OPTIONS)
    Path(".studies/protections.json").write_text("[{")
    with pytest.raises(BadParameter, match=r"cannot read.*options"):
        site.show()
    shutil.rmtree(".studies")
    assert site.join().terms.choices == first.terms.choices


def released_folder(limits: str, *studies: dict) -> None:
    """Write the records of the last version that did not remember its options. tests/stored has real ones."""
    book = StudyBook(Path())
    for number, options in enumerate(studies):
        content = json.dumps({"run": {}, "site": options})
        book.enter(Request(name=f"run{number}", by="ada", digest=str(number) * 64, lines=[], content=content))
    Path(".studies").mkdir(exist_ok=True)
    Path(".studies/limits").write_text(limits)


def test_a_released_folder_gets_keys_and_demands_from_its_studies(site) -> None:
    options = {"min_count": 20, "mapping": ["ward:north=south"], "min_noise": 0.5}
    pins = {"lyon": "k" * 43}
    released_folder("--without 'age'\n--helper lyon\n--keep-scores", {"pins": pins}, options)
    assert site.join().terms.choices == {**options, "pins": pins, "without": ["age"], "keeps_scores": True}


def test_a_released_folder_without_the_key_of_its_helper_asks_for_it(site) -> None:
    released_folder("--helper lyon")
    with pytest.raises(BadParameter, match="run with --helper lyon:KEY"):
        site.join()
    site.join(f"--helper {PIN}")
    assert set(site.join().policy.pins) == {"lyon"}


@pytest.mark.parametrize(("problem", "option"), [("unprotected", f"--helper {PIN}"), ("other_run", "--run heart")])
def test_a_released_folder_that_shows_only_a_refusal_asks_for_its_option(site, problem: str, option: str) -> None:
    append_entry(Path(), {"to": "/site/joined", "message": {"run": "plain", "problem": problem}})
    with pytest.raises(BadParameter, match=f"has run with {option.split()[0]} NAME"):
        site.join()
    site.join(option)
    site.join()


def lose_all_but_the_trail() -> None:
    shutil.rmtree(".budget")
    shutil.rmtree(".studies")


def lose_ledger_and_trail() -> None:
    LEDGER.unlink()
    Path("sent.jsonl").unlink()


@pytest.mark.parametrize(
    "damage",
    [
        LEDGER.unlink,
        lambda: LEDGER.write_text(""),
        lambda: LEDGER.write_text('{"epsilon": 3, "accounts": {}}'),
        lambda: shutil.copy("backup.json", LEDGER),
        lose_all_but_the_trail,
        lose_ledger_and_trail,
    ],
)
def test_a_lost_damaged_or_outdated_ledger_gives_neither_exact_counts_nor_a_fresh_budget(site, damage) -> None:
    budget = site.join("--epsilon 3").setup.budget
    assert budget.pay("heart", Account(name="heart", cost=0.01))
    shutil.copy(LEDGER, "backup.json")
    assert budget.pay("heart", Account(name="heart", cost=0.02))
    damage()
    for start in (site.show, site.join):
        for options in ("", "--epsilon 3"):
            with pytest.raises(BadParameter, match="privacy budget"):
                start(options)
    # A site that is running keeps it too, when it starts again after a full disk.
    with pytest.raises(WrongUsageError, match="privacy budget"):
        budget.keep()


def test_the_copy_restores_a_ledger_and_a_preview_with_noise_starts_no_budget(site) -> None:
    site.show("--epsilon 3")
    assert site.join().setup.budget is None
    assert site.join("--epsilon 3").setup.budget.pay("heart", Account(name="heart", cost=0.01))
    LEDGER.unlink()
    with pytest.raises(BadParameter, match=r"restore it from .*ledger-copy\.json"):
        site.join()
    shutil.copy(".studies/ledger-copy.json", LEDGER)
    assert RowBudget(Path(), 3).ledger.cost == 0.01


def test_a_site_asks_unless_this_start_has_no_ask(site: Site) -> None:
    request = Request(name="heart", by="ada", digest="0" * 64, lines=[])
    # The files of installed services have --ask before their options.
    starts = ("", "--no-ask", "", "--ask --no-ask", "--ask", "")
    verdicts = [site.join(options).book.verdict(request) for options in starts]
    assert verdicts == ["undecided", "unasked", "undecided", "unasked", "undecided", "undecided"]
    notes = [entry["note"] for entry in entries_in(Path())]
    assert notes == ["asks", "does_not_ask", "asks", "does_not_ask", "asks"]


def test_a_folder_without_a_record_of_no_ask_asks(site: Site) -> None:
    book = site.join("--no-ask").book
    Path(".studies/asks").unlink()
    assert book.asks
