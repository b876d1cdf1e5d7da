"""Find the protections of a site whose folder comes from a version that did not remember them.

Such a folder has up to three records. ``.studies/limits`` names the columns, helpers and ``--keep-scores`` of the last
start. The request of each study has the site's options at its time. The audit trail has every message that left, and
is the only record of the first version with sites.
"""

from __future__ import annotations

import ast
import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from fedbus.agents.core.privacy.client_rules import ClientPolicy
from fedbus.agents.core.schemas.site_limits import MIN_COUNT
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.tools.sites.audit import entries_in
from fedbus.tools.sites.protections import Protections, ProtectionUse
from fedbus.tools.sites.seed_secret import SECRET_FILE
from fedbus.tools.sites.study_book import STUDIES, SUMMARY, Request, StudyBook

Record = dict[str, Any]
_DEMANDS = ("requires_protection", "min_noise", "min_users", "max_epsilon")
"""The options in a study that come from the environment. Its helpers may be outdated, because ``limits`` is newer."""
_MIN_COUNT_LINE = re.compile(r"the values that at least (\d+) \w+ share")
"""Finds ``--min-count`` in the request for the summary, whose lines each start has rewritten."""


def earlier_protections(folder: Path, data: Path, given: Protections) -> Protections:
    """Return what the records show, which is nothing in a new folder. Raise WrongUsageError if one is damaged.

    Args:
        given: the protections of the present start.
    """
    try:
        records = _Records(folder)
        found = [*records.protections(data)]
    except OSError, ValueError, SyntaxError, KeyError, TypeError:
        hint = "restore its files, or join in a new folder with all the options that protect the site"
        raise WrongUsageError(f"cannot tell from {folder.absolute()} which options the site had", hint=hint) from None
    if records.last_problem == "unprotected" and not _demands_masks([*found, *given]):
        # The site has refused a run for its lack of masks or noise, and no record says what it demanded.
        found.append(ProtectionUse(option="helper", subject="NAME", value=None))
    return Protections(found)


def _demands_masks(protections: list[ProtectionUse]) -> bool:
    return not Protections(protections).policy.accepts_plain_runs


class _Records:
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

    def protections(self, data: Path) -> Iterator[ProtectionUse]:
        limits = self._folder / STUDIES / "limits"
        if limits.exists():
            yield from map(self._limit, limits.read_text("utf-8").splitlines())
        else:
            yield from self._shown_by_messages(data)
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

    def _shown_by_messages(self, data: Path) -> Iterator[ProtectionUse]:
        """Yield the protections that explain what the site has not sent."""
        evaluation = self._last_sent.get("/site/evaluations")
        yield from Protections.of_options(
            without=self._columns_never_sent(data),
            keeps_scores=evaluation is not None and evaluation["event"].get("problem") == "kept",
        )

    def _columns_never_sent(self, data: Path) -> list[str]:
        summary = self._last_sent.get("/site/summary")
        if summary is None or summary["data"] != "table":
            return []
        # Imported here, because a site with own code may lack the readers of data files.
        from fedbus.data.tables.table import Table
        from fedbus.tools.sites.data_files import opened_data
        from fedbus.tools.sites.learner import SiteSetup

        sent = {column["name"] for column in summary["columns"]}
        with opened_data(SiteSetup(data)) as (source, _):
            names = source.data.columns if isinstance(source.data, Table) else ()
            return [name for name in names if name not in sent]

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
