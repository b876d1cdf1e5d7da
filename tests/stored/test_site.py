"""The folders of released sites keep their approvals, protections, splits and budgets.

``bern`` trains with own code and hides a column. It has finished the run ``done``, has refused ``unwanted``, and was
stopped in ``heart``. ``lyon`` has a privacy budget, and was stopped in ``noisy``. ``oslo`` has answered a plan.
"""

from __future__ import annotations

import contextlib
import itertools
import json
import os
import shutil
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
from typer import BadParameter
from typer.testing import CliRunner

from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.bus.formats import LaterFormatError
from fedbus.bus.process.folder_format import NUMBER_FILE
from fedbus.bus.process.systems import locked_file
from fedbus.cli.main import app
from fedbus.data.sites.reading import open_source
from fedbus.sites.approvals.study_request import run_request
from fedbus.sites.examples.site_data import read_site_examples
from fedbus.sites.examples.split_history import choose_split, scored_models
from fedbus.sites.following.context import SiteContext
from fedbus.sites.learner import SiteRun
from fedbus.sites.process.folder import locked
from fedbus.sites.records.audit import entries_in
from fedbus.sites.records.budget import other_rows_mark
from fedbus.sites.records.study_book import Request, StudyBook
from fedbus.sites.statistics.private.reading import read_divided
from fedbus.sites.statistics.private.releases import Releases
from fedbus.sites.statistics.released_subsets import AskedRows, EarlierSet, ReleasedSubsets
from fedbus.statistics.fits.formula import formula_of
from tests.stored.unpacking import contents, unpack_sample
from tests.unit.sites.examples.test_site_data import code_run
from tests.unit.sites.records.test_protections import Site
from tests.unit.sites.records.test_protections import site as site

COMMITS = ("09d6d0dc", "9026a199", "c3590a83f", "b24d00ce7")
WITH_STUDIES = COMMITS[1:]
BERN = "--data bern.csv -o bern --code study.py"
LYON = "--data lyon.csv -o lyon"


@pytest.fixture
def sample(site: Site, commit: str) -> None:
    unpack_sample("site", commit, Path())


def command(line: str) -> str:
    return CliRunner().invoke(app, f"site {line}", catch_exceptions=False, standalone_mode=False).stdout


def stored_run(folder: str, name: str) -> tuple[SiteRun, str]:
    """Return an open run as its request describes it, and the id of its first event."""
    book = StudyBook(Path(folder))
    content = json.loads(book.content_file(book.named(name)).read_bytes())
    started, dataset = RunStarted.model_validate(content["run"]), RunDataset.model_validate(content["dataset"])
    (work,) = Path(folder, name).glob(".work-*")
    return replace(code_run(), started=started, dataset=dataset, folder=work), content["id"]


@pytest.mark.parametrize("commit", COMMITS)
@pytest.mark.parametrize("first_command", ["", "studies -o bern", "audit -o bern"])
def test_the_protections_hold_and_no_record_changes(site: Site, sample: None, first_command: str) -> None:
    before = contents(Path("bern"))
    if first_command:
        command(first_command)
        assert Path("bern", NUMBER_FILE).read_text() == "1\n"
        assert before.items() <= contents(Path("bern")).items()
    for _ in range(2):
        assert site.join(BERN).terms.choices == {"min_count": 15, "keeps_scores": True, "without": ["ward"]}
    assert Path("bern/sent.jsonl").read_bytes().startswith(before[Path("sent.jsonl")])
    assert "--without ward" in command("audit -o bern")


@pytest.mark.parametrize("commit", COMMITS[:1])
def test_a_preview_of_another_file_does_not_lose_a_hidden_column(site: Site, sample: None) -> None:
    Path("other.csv").write_text(Path("bern.csv").read_text().replace("ward", "wing"))
    site.show("--data other.csv -o bern")
    assert site.join(BERN).setup.without == ("ward",)


@pytest.mark.parametrize("commit", WITH_STUDIES)
def test_the_decisions_hold(site: Site, sample: None) -> None:
    coordinator = Path("bern/.studies/coordinator").read_text()
    bern = site.join(BERN)
    run, start_id = stored_run("bern", "heart")
    request = run_request(replace(bern.terms, coordinator=coordinator), run, start_id)
    assert bern.book.verdict(bern.book.enter(request)) == "approved"
    assert [bern.book.verdict(bern.book.named(name)) for name in ("@summary", "unwanted")] == ["approved", "declined"]


def trained_on(bern: SiteContext, run: SiteRun) -> list[list[float]]:
    split_file = choose_split(Path("bern/sent.jsonl"), run.folder, run.started, "0" * 64)
    return sorted(read_site_examples(bern.setup, replace(run, split_file=split_file)).training.examples.tolist())


@pytest.mark.parametrize("commit", COMMITS)
def test_the_open_run_and_one_that_continues_the_finished_run_keep_their_split(site: Site, sample: None) -> None:
    bern, run = site.join(BERN), code_run()
    expected = sorted(np.load("trained.npy").tolist())
    (work,) = Path("bern/heart").glob(".work-*")
    assert trained_on(bern, replace(run, folder=work)) == expected

    *_, result = (scored for scored in scored_models(Path("bern/sent.jsonl")) if scored.run == "done")
    # Only ``done`` may explain the model.
    lines = [json.dumps(entry) for entry in entries_in(Path("bern")) if "heart" not in json.dumps(entry)]
    Path("bern/sent.jsonl").write_text("\n".join(lines))
    base_model = run.started.base_model.model_copy(update={"sha256": result.model})
    started = run.started.model_copy(update={"base_model": base_model})
    Path("next").mkdir()
    assert trained_on(bern, replace(run, started=started, folder=Path("next"))) == expected


@pytest.mark.parametrize("commit", WITH_STUDIES)
def test_the_budget_stays_spent_and_the_open_study_keeps_its_rows(site: Site, sample: None) -> None:
    (line,) = (line for line in Path("lyon-studies.txt").read_text().splitlines() if line.startswith("privacy budget"))
    spent = line.partition(", which")[0]
    assert spent in " ".join(command("studies -o lyon").split())
    before = json.loads(Path("lyon/.budget/ledger.json").read_bytes())

    setup = site.join(LYON).setup
    assert (setup.budget.epsilon, other_rows_mark(setup.budget.folder).exists()) == (8, False)
    costs = {key: account.cost for key, account in setup.budget.ledger.accounts.items()}
    assert costs == {key: account["cost"] for key, account in before["accounts"].items()}
    run, _ = stored_run("lyon", "noisy")
    releases = Releases(setup.budget, run, 4, 1)
    rows = read_divided(setup, run, formula_of(run.dataset.table, run.dataset.scaling), releases)
    assert releases.has_trained_on(rows.version)


@pytest.mark.parametrize("commit", ["9026a199"])
@pytest.mark.parametrize("is_migrated", [False, True])
def test_a_lost_ledger_gives_no_fresh_budget(site: Site, sample: None, is_migrated: bool) -> None:
    if is_migrated:
        command("studies -o lyon")
    shutil.rmtree("lyon/.budget")
    Path("lyon/sent.jsonl").unlink()
    for _ in range(2):
        with pytest.raises(BadParameter, match="cannot read the privacy budget"):
            site.join(LYON)


@pytest.mark.parametrize("commit", COMMITS[2:])
def test_a_new_plan_is_compared_with_the_rows_of_an_answered_one(site: Site, sample: None) -> None:
    (record,) = Path("oslo/.answered/subsets").glob("*.npz")
    written = record.stat().st_mtime_ns
    Path("oslo/ages").chmod(0o755)
    setup = site.join("--data bern.csv -o oslo").setup
    with open_source(setup.data, None, (), [].append) as source:
        all_but_two = AskedRows("later", frozenset({"age"}), np.arange(150) > 1)
        assert ReleasedSubsets(Path("oslo"), setup, source).close_to({0: all_but_two}) == {0: EarlierSet("ages", 2)}
    assert record.stat().st_mtime_ns == written
    assert Path("oslo/ages").stat().st_mode & 0o777 == 0o700


class Killed(BaseException):
    pass


@pytest.mark.parametrize(
    ("commit", "name"), [("09d6d0dc", "bern"), ("9026a199", "bern"), ("9026a199", "lyon"), ("c3590a83f", "oslo")]
)
def test_a_kill_before_any_write_changes_no_result(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, commit: str, name: str
) -> None:
    def migrated(writes: int | None) -> tuple[bool, dict[Path, bytes]]:
        """Return whether the first attempt got through with this many writes, and the files after the second."""
        folder = unpack_sample("site", commit, tmp_path / str(writes)) / name
        count = itertools.count()

        def replace_or_die(source: Path, target: Path) -> None:
            if next(count) == writes:
                raise Killed
            os.rename(source, target)

        with monkeypatch.context() as patch, contextlib.suppress(Killed):
            patch.setattr(os, "replace", replace_or_die)
            with locked(folder):
                pass
        is_done = (folder / NUMBER_FILE).exists()
        with locked(folder):
            return is_done, {path: content for path, content in contents(folder).items() if path.suffix != ".tmp"}

    _, expected = migrated(None)
    for writes in itertools.count():
        is_done, files = migrated(writes)
        assert files == expected
        if is_done:
            break
    assert writes >= 2


@pytest.mark.parametrize("commit", ["9026a199"])
def test_the_operator_decides_while_the_old_site_runs_and_nothing_is_migrated(site: Site, sample: None) -> None:
    before = contents(Path("bern"))
    with locked_file(Path("bern/sent.jsonl")):
        assert "unwanted" in command("studies -o bern")
        assert "unwanted" in command("audit -o bern")
        for start in (site.show, site.join):
            with pytest.raises(BadParameter, match="already running"):
                start(BERN)
        assert contents(Path("bern")) == before
        command("refuse heart -o bern")
    book = site.join(BERN).book
    assert book.verdict(book.load("heart", Request)) == "declined"


@pytest.mark.parametrize("commit", ["9026a199"])
def test_a_damaged_record_stops_the_site_but_not_a_refusal(site: Site, sample: None) -> None:
    Path("bern/.studies/limits").write_text("--what")
    assert "refused heart" in command("refuse heart -o bern")
    with pytest.raises(BadParameter, match="which options the site had"):
        site.join(BERN)
    assert not Path("bern", NUMBER_FILE).exists()


@pytest.mark.parametrize("commit", COMMITS[-1:])
def test_a_later_folder_is_refused_and_stays_as_it_is(site: Site, sample: None) -> None:
    Path("lyon", NUMBER_FILE).write_text("2\n")
    before = contents(Path("lyon"))
    for line in ("studies", "audit", "approve noisy", "refuse noisy"):
        with pytest.raises(LaterFormatError, match="the site's folder lyon has format 2"):
            command(f"{line} -o lyon")
    for start in (site.show, site.join):
        with pytest.raises(LaterFormatError):
            start(LYON)
    assert contents(Path("lyon")) == before


def test_a_new_folder_gets_its_number_from_the_first_start_and_not_from_a_preview(site: Site) -> None:
    site.show()
    assert not Path(NUMBER_FILE).exists()
    site.join()
    assert Path(NUMBER_FILE).read_text() == "1\n"
    with locked_file(Path("sent.jsonl")):
        assert site.show()["min_count"] == 10
