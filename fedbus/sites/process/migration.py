"""Bring a site's folder without a number to format 1. Only this module infers a folder's age from its files.

Each step of ``migrate`` adds what is missing, and so can be repeated after a kill. None changes the audit trail, a
request or a decision.

Two facts depend on the site's data, which only ``fedbus site join`` has. ``migrate`` leaves a mark for each, on the
safe side, and that command resolves them with ``complete_protections`` and ``complete_formats``.
"""

from __future__ import annotations

import ast
import contextlib
import json
import os
import re
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import numpy as np

from fedbus.agents.core.privacy.client_rules import ClientPolicy
from fedbus.agents.core.schemas.site_limits import MIN_COUNT
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.file_names import from_file_name, to_file_name
from fedbus.bus.process.files import new_file, temporary_beside, write_atomically
from fedbus.bus.process.private import private_folder
from fedbus.bus.process.systems import create_private_folder
from fedbus.data.sites.split_rule import Split
from fedbus.sites.examples.split_history import SPLITS, SplitRecord, record_file, records_of, scored_models
from fedbus.sites.following.followed_run import WORK
from fedbus.sites.learner import SiteSetup
from fedbus.sites.learners.seed_secret import SECRET_FILE
from fedbus.sites.records.audit import SENT_LOG, entries_in
from fedbus.sites.records.budget import Ledger, copy_file, formats_file, ledger_file, other_rows_mark
from fedbus.sites.records.protections import Protections, ProtectionUse
from fedbus.sites.records.study_book import STUDIES, SUMMARY, Request, StudyBook

Record = dict[str, Any]
_DEMANDS = ("requires_protection", "min_noise", "min_users", "max_epsilon")
"""The options in a study that come from the environment. Its helpers may be outdated, because ``limits`` is newer."""
_MIN_COUNT_LINE = re.compile(r"the values that at least (\d+) \w+ share")
"""Finds ``--min-count`` in the request for the summary. Each start of the site has rewritten that request."""
_ANY_HELPER = ProtectionUse(option="helper", subject="NAME", value=None)
"""Marks that the site has refused a run for its lack of masks or noise. Its exact demand is unknown."""
_ALL_BUT = "all columns but"
"""The subject of a ``--without`` that marks unknown columns. Its value lists those of the last summary, as JSON."""
_ADDED_ARRAYS = {"undecided": np.uint8, "number_questions": str, "number_columns": str, "digests": np.uint16}
"""What the first records of ``released_subsets.py`` lack."""


def migrate(folder: Path) -> None:
    """Add what the versions without a number did not store. Raise WrongUsageError if a record is damaged."""
    _store_protections(folder)
    _record_splits(folder)
    _copy_ledger(folder)
    _mark_guessed_rows(folder)
    _complete_subsets(folder)
    _protect_results(folder)


def complete_protections(remembered: Protections, given: Protections, data: Path) -> Protections:
    """Return the protections with the marks of ``migrate`` resolved. A start that succeeds then stores them.

    Args:
        given: the protections of the present start.
    """
    completed: list[ProtectionUse] = []
    for protection in remembered:
        if protection.subject == _ALL_BUT:
            completed += Protections.of_options(without=_other_columns(data, json.loads(protection.value or "[]")))
        elif protection != _ANY_HELPER or given.policy.accepts_plain_runs:
            completed.append(protection)
    return Protections(completed)


def complete_formats(setup: SiteSetup) -> None:
    """Remove the mark of ``migrate`` if the fixed format finds as many rows as the readers without one."""
    if setup.budget is None:
        return
    mark = other_rows_mark(setup.budget.folder)
    if not mark.exists() or formats_file(setup.budget.folder).exists():
        return
    from fedbus.data.formats.fixed.finding import find_format
    from fedbus.data.sites.reading import open_source, unpacked

    # If only the fixed format can read the file, the mark is right. Otherwise, the site reports the error next.
    with contextlib.suppress(FedbusError), contextlib.ExitStack() as stack:
        _, table = find_format(unpacked(setup.data, stack), setup.without)
        guessed = stack.enter_context(open_source(setup.data, setup.held_out, setup.without, lambda _: None))
        if len(guessed.data) == len(table):
            mark.unlink()


def _other_columns(data: Path, sent: list[str]) -> list[str]:
    # Imported here, because a site with own code may lack the readers of data files.
    from fedbus.data.tables.table import Table
    from fedbus.sites.examples.data_files import opened_data

    with opened_data(SiteSetup(data)) as (source, _):
        names = source.data.columns if isinstance(source.data, Table) else ()
        return [name for name in names if name not in sent]


def _store_protections(folder: Path) -> None:
    if Protections.of_site(folder) is not None:
        return
    try:
        records = _Records(folder)
        found = [*records.protections()]
    except OSError, ValueError, SyntaxError, KeyError, TypeError:
        hint = "restore its files, or join in a new folder with all the options that protect the site"
        raise WrongUsageError(f"cannot tell from {folder.absolute()} which options the site had", hint=hint) from None
    if records.last_problem == "unprotected" and Protections(found).policy.accepts_plain_runs:
        found.append(_ANY_HELPER)
    if found:
        Protections(found).write(folder)


def _record_splits(folder: Path) -> None:
    """Record the splits of the first version, which kept no records, and divided the examples by their position."""
    by_position = Split(by_position=True)
    now = datetime.now(UTC).replace(microsecond=0)
    for work in folder.glob(f"*/{WORK}*"):
        if not (path := record_file(folder, work)).exists():
            SplitRecord(run=from_file_name(work.parent.name), since=now, split=by_position).write(path)
    first_scored: dict[str, datetime] = {}
    for scored in scored_models(folder / SENT_LOG):
        first_scored.setdefault(scored.run, scored.time)
    for number, (run, since) in enumerate(first_scored.items()):
        records = records_of(folder, run)
        if any(record.since <= since for record in records.values()):
            continue
        oldest = next(iter(records), None)
        if oldest and records[oldest].split.by_position:
            # The site was upgraded during this run. Its record has the position of each example.
            records[oldest].model_copy(update={"since": since}).write(oldest)
        else:
            SplitRecord(run=run, since=since, split=by_position).write(folder / SPLITS / f"scored-{number}.json")


def _copy_ledger(folder: Path) -> None:
    """Write the copy that shows the loss of a ledger. If that is lost already, only the summary's request shows it."""
    ledger, copy = ledger_file(folder), copy_file(folder)
    summary = StudyBook(folder).load(SUMMARY, Request)
    lines = summary.lines if summary else []
    names_budget = any(line.startswith("budget:") for line in lines)
    if (ledger.exists() or names_budget) and not copy.exists():
        create_private_folder(copy.parent)
        write_atomically(copy, ledger.read_bytes() if ledger.exists() else b"")


def _mark_guessed_rows(folder: Path) -> None:
    """Mark a site whose studies have paid for rows that it has read without a fixed format."""
    ledger = Ledger.of_site(folder)
    if not ledger or not any(account.versions for account in ledger.accounts.values()):
        return
    formats = formats_file(folder)
    if not formats.exists() or re.search(rb'"has_other_rows":\s*true', formats.read_bytes()):
        write_atomically(other_rows_mark(folder), b"")


def _complete_subsets(folder: Path) -> None:
    for path in folder.glob(".answered/subsets/*.npz"):
        # Imported here, because it loads the readers of data files.
        from fedbus.sites.examples.released_data import reading_record

        with reading_record(path.parent), path.open("rb") as file, np.load(file) as saved:
            arrays = dict(saved)
        if _ADDED_ARRAYS.keys() - arrays.keys():
            empty: dict[str, Any] = {name: np.array([], kind) for name, kind in _ADDED_ARRAYS.items()}
            temporary = temporary_beside(path)
            with new_file(temporary, durable=True, mode=0o600) as completed:
                np.savez(completed, **{**empty, **arrays})
            # The site sorts its studies by the times of these files.
            status = path.stat()
            os.utime(temporary, ns=(status.st_atime_ns, status.st_mtime_ns))
            temporary.replace(path)


def _protect_results(folder: Path) -> None:
    """Keep other accounts out of the folders of runs, whose reports have the site's table of patients."""
    for request in StudyBook(folder).requests():
        run = folder / to_file_name(request.name)
        # A folder without results may be the operator's own, with the same name.
        if (run / "model").is_dir() or (run / "report").is_dir():
            private_folder(run)


class _Records:
    """The traces of the protections in a folder that does not remember them.

    ``.studies/limits`` names the columns, helpers and ``--keep-scores`` of the last start. The request of each study
    has the site's options at its time. The audit trail has every message that left, and is the only record of the
    first version with sites.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        book = StudyBook(folder)
        self._summary_request = book.load(SUMMARY, Request)
        files = [book.content_file(request) for request in book.requests() if request.name != SUMMARY]
        self._studies: list[Record] = [json.loads(path.read_bytes()) for path in files]
        """The content of each study's request, oldest first."""
        self._last_sent: dict[str, Record] = {entry["to"]: entry["message"] for entry in entries_in(folder)}
        """The newest message to each path of the gateway."""
        self._options: Record = self._studies[-1]["site"] if self._studies else {}

    def protections(self) -> Iterator[ProtectionUse]:
        limits = self._folder / STUDIES / "limits"
        if limits.exists():
            yield from map(self._limit, limits.read_text("utf-8").splitlines())
        else:
            yield from self._shown_by_messages()
        demands = {name: self._options[name] for name in _DEMANDS if name in self._options}
        min_count = self._min_count()
        yield from Protections.of_options(
            mapping=self._options.get("mapping", ()),
            min_count=min_count if min_count > MIN_COUNT else None,
            has_code=self._had_code(),
            policy=ClientPolicy(**demands),
        )
        if self.last_problem == "other_run":
            yield ProtectionUse(option="run", value=None)

    @property
    def last_problem(self) -> str | None:
        """Why the site stayed out of the last run that asked for it."""
        return self._last_sent.get("/site/joined", {}).get("problem")

    def _limit(self, line: str) -> ProtectionUse:
        """Read a line of ``limits``."""
        option, _, argument = line.partition(" ")
        match option:
            case "--without":
                column = ast.literal_eval(argument)
                return ProtectionUse(option="without", subject=column, value=column)
            case "--helper":
                return ProtectionUse(option="helper", subject=argument, value=self._pin_of(argument))
            case "--keep-scores":
                return ProtectionUse(option="keep-scores")
        raise ValueError(line)

    def _pin_of(self, helper: str) -> str | None:
        for study in reversed(self._studies):
            if key := study["site"].get("pins", {}).get(helper):
                return f"{helper}:{key}"
        return None

    def _shown_by_messages(self) -> Iterator[ProtectionUse]:
        """Yield the protections that explain what the site has not sent."""
        summary = self._last_sent.get("/site/summary")
        if summary is not None and summary["data"] == "table":
            sent = [column["name"] for column in summary["columns"]]
            yield ProtectionUse(option="without", subject=_ALL_BUT, value=json.dumps(sent))
        evaluation = self._last_sent.get("/site/evaluations")
        if evaluation is not None and evaluation["event"].get("problem") == "kept":
            yield ProtectionUse(option="keep-scores")

    def _min_count(self) -> int:
        lines = self._summary_request.lines if self._summary_request else []
        if stated := _MIN_COUNT_LINE.search("\n".join(lines)):
            return int(stated[1])
        record = self._options or self._last_sent.get("/site/summary", {})
        return int(record.get("min_count", MIN_COUNT))

    def _had_code(self) -> bool:
        """Return whether the site had own code for its last study, or has always let such code read its data."""
        has_connected = "/ws" in self._last_sent
        has_summary = self._summary_request is not None or "/site/summary" in self._last_sent
        if has_connected and not has_summary:
            return True
        wants_code = bool(self._studies and self._studies[-1]["run"].get("config", {}).get("code_digest"))
        return wants_code and (self._folder / SECRET_FILE).exists()
