"""Keep the requests to a site, and its operator's decisions, in the site's folder.

A request has the name of its run, and this life cycle:

1. The site records it with ``enter``. Its ``verdict`` is "undecided", and the site waits, unless it has ``--no-ask``.
2. The operator calls ``decide`` through ``fedbus site approve`` or ``refuse``.
3. An approval covers a fixed number of trained tasks and scored models. If the run wants more, ``ask_again`` makes the
   request undecided again.
4. ``note_progress`` marks it as over at the end of the run.

These steps also go into the site's audit log (``write_note``).

The site writes the requests and the commands write the decisions, each into files of their own. So they need no lock,
and the commands work whether or not the site is running. A decision names the digest of the content that it is for.
"""

from __future__ import annotations

import getpass
import json
import os
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Literal

from pydantic import BaseModel, Field, ValidationError

from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.bus.process.file_names import from_file_name, to_file_name
from fedbus.bus.process.files import write_atomically
from fedbus.bus.process.systems import account_id, create_private_folder, shell_line, when_free
from fedbus.data.wording import listed
from fedbus.sites.records.audit import write_note

STUDIES = ".studies"
SUMMARY = "@summary"
"""The name of the request for the summary. No run can have it."""
OPEN = "open"
"""The ``Request.progress`` of a run that has not ended, while the site waits or has refused it."""
INEXACT = "waits: small cells, or cells that do not fit"
"""That of a linear fit or a plan to which the site cannot send exact sums."""
Verdict = Literal["approved", "unasked", "undecided", "declined"]
"""``unasked`` means that the site needs no approval and takes part, and ``undecided`` that it waits for one."""
# These files in ``STUDIES`` store whether approvals are on, and why the data are not in use.
_ASKS = "asks"
_HELD_BACK = "held-back"
_NO = "no"
"""The only content of ``_ASKS`` that switches approvals off. If the file is lost, the site asks."""
_COORDINATOR = "coordinator"
"""The file with the address at which a gateway has last admitted the site."""


def _now() -> datetime:
    return datetime.now(UTC)


class Request(BaseModel):
    """The newest request under one name.

    Attributes:
        by: who asks, as the coordinator states it.
        digest: stands for ``content``, the coordinator, and the site's own choices.
        lines: the request in plain words.
        misfits: sentences on cells that do not fit. They have exact counts, so the log does not get them.
        small_cells: such sentences on the small cells of a fit. None if the study has no such cells to approve.
        is_plan: whether an approval without the small cells still lets the other analyses go on.
        at_stake: the analyses that such an approval refuses, in words.
        has_sent_refusal: whether an update has refused them, which no later approval can undo.
        content: the whole request, or the summary, as JSON. It has a file of its own.
        replaces: whether the site has had other content under this name.
        renewals: how often the run has asked for more releases than were approved. Each needs a new approval.
        progress: what has come of it, in a few words.
    """

    name: str
    by: str
    digest: str
    lines: list[str]
    misfits: list[str] = []
    small_cells: list[str] | None = None
    is_plan: bool = False
    at_stake: str = ""
    has_sent_refusal: bool = False
    content: str = Field(default="", exclude=True)
    time: datetime = Field(default_factory=_now)
    replaces: bool = False
    renewals: int = 0
    progress: str = ""
    is_over: bool = False

    @property
    def identity(self) -> str:
        """The text that a decision must name. New content or a renewal changes it, and so ends an approval."""
        return f"{self.digest}/{self.renewals}"


class Decision(BaseModel):
    """The operator's latest decision on a run or the summary. It approves only the request with this ``identity``."""

    identity: str
    approves: bool
    by: str
    with_small_cells: bool = False
    time: datetime = Field(default_factory=_now)


class ApprovalUse(BaseModel):
    """What the site has answered under an approval: the digests of its tasks, and of the models that it has scored."""

    identity: str
    # The digests are grouped by kind, because an approval covers a certain number of tasks, and one of models.
    given: dict[str, set[str]] = {}


class _Shown(BaseModel):
    """The request that the operator has last read under a name."""

    identity: str
    small_cells: list[str] | None = None


class StudyBook:
    """The requests and decisions in a site's folder. Each method raises WrongUsageError for a damaged file."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._files = folder / STUDIES

    @property
    def asks(self) -> bool:
        """Whether each request needs an approval. Each start of the site stores this for the operator's commands."""
        try:
            return when_free((self._files / _ASKS).read_bytes) != _NO.encode()
        except FileNotFoundError:
            return True

    def set_asking(self, asks: bool) -> None:
        """Switch approvals on or off. Refusals hold either way."""
        path = self._files / _ASKS
        if path.exists() and asks == self.asks:
            return
        write_note(self.folder, "asks" if asks else "does_not_ask", by=operator())
        self._write(path, "" if asks else _NO)

    @property
    def held_back(self) -> str:
        """Why the site sends nothing about its data at present, for example after they have changed. Else empty."""
        path = self._files / _HELD_BACK
        return path.read_text("utf-8") if path.exists() else ""

    def note_held_back(self, reason: str) -> None:
        """Store why the site sends nothing. An empty reason means that it sends again.

        The audit log records only the change, because the reason can quote a cell of the data.
        """
        if reason != self.held_back:
            write_note(self.folder, "held_back" if reason else "released")
            self._write(self._files / _HELD_BACK, reason)

    def has_reached(self, coordinator: str) -> bool:
        """Return whether the site's last successful start was with this address."""
        path = self._files / _COORDINATOR
        return path.exists() and path.read_text("utf-8") == coordinator

    def note_reached(self, coordinator: str) -> None:
        """Record that a gateway at this address has admitted the site."""
        self._write(self._files / _COORDINATOR, coordinator)

    def command(self, verb: str, name: str) -> str:
        """Return a command about a study, as the operator types it in the present folder."""
        options = [] if self.folder == Path() else ["--out", str(self.folder)]
        return shell_line(["fedbus", "site", verb, name, *options])

    def requests(self) -> list[Request]:
        """Return the newest request of each name, oldest first."""
        names = [from_file_name(path.name.partition(".")[0]) for path in self._files.glob("*.request.json")]
        found = [self.load(name, Request) for name in names]
        return sorted(filter(None, found), key=lambda request: request.time)

    def named(self, name: str) -> Request:
        """Return the request that the operator has named. Raise WrongUsageError if there is none."""
        requests = {request.name: request for request in self.requests()}
        if name not in requests:
            hint = f"it has {listed(reversed(requests), 10)}" if requests else "fedbus site join receives the studies"
            raise WrongUsageError(f"this site has no study {name!r}", hint=hint)
        return requests[name]

    def content_file(self, request: Request) -> Path:
        """Return the file with the whole content of a request."""
        return self._files / f"{request.digest[:32]}.json"

    def enter(self, request: Request) -> Request:
        """Record a request unless it is known, and return it as it is recorded."""
        earlier = self.load(request.name, Request)
        if earlier and earlier.name != request.name:
            # Windows and macOS ignore case in file names. The two studies would share their decisions and models.
            message = f"this computer cannot tell the name {request.name} from that of the study {earlier.name}"
            raise WrongUsageError(message, hint="ask the coordinator for a run with another name")
        if earlier and earlier.digest == request.digest:
            # The request is known, as after a restart. It keeps its renewals, so that its decision still applies.
            current = request.model_dump(include={"lines", "misfits", "small_cells"})
            current["at_stake"] = request.at_stake or earlier.at_stake
            request = earlier.model_copy(update={"is_over": False, **current})
        else:
            request = request.model_copy(update={"replaces": earlier is not None})
            self._write(self.content_file(request), request.content)
            # If approvals are off, the site sends its summary unprompted, so there is no request to log.
            if request.name != SUMMARY or self.asks:
                self._note_request(request)
        self.save(request.name, request)
        return request

    def ask_again(self, request: Request) -> Request:
        """End the approval of a run that wants more releases than it has announced, and return its new request."""
        renewed = request.model_copy(update={"renewals": request.renewals + 1})
        self._note_request(renewed)
        self.save(request.name, renewed)
        return renewed

    def note_progress(self, name: str, progress: str, *, is_over: bool = False) -> None:
        """Record what has come of a request, if the site has recorded it and it is not over."""
        request = self.load(name, Request)
        if request is None or request.name != name or request.is_over:
            return
        self.save(name, request.model_copy(update={"progress": progress, "is_over": is_over}))
        if is_over:
            write_note(self.folder, "ended", study=name, digest=request.digest, lines=[progress])

    def note_cells(
        self, name: str, small_cells: Sequence[str], invalid_values: Sequence[str], at_stake: str = ""
    ) -> None:
        """Record what the site has found in its rows for a fit."""
        if request := self.load(name, Request):
            found = {"small_cells": [*small_cells], "misfits": [*invalid_values], "at_stake": at_stake}
            self.save(name, request.model_copy(update=found))

    def note_update_without_small_cells(self, name: str) -> None:
        """Record that the refusal of any analyses at stake is about to leave."""
        request = self.load(name, Request)
        if request and request.at_stake and not request.has_sent_refusal:
            self.save(name, request.model_copy(update={"has_sent_refusal": True}))

    def approves_small_cells(self, request: Request) -> bool:
        """Return whether the operator has approved this very request together with its small cells, and in time."""
        if (self.load(request.name, Request) or request).has_sent_refusal:
            # A new join would erase the causes of the refusal from the report.
            return False
        decision = self.load(request.name, Decision)
        return bool(decision and decision.identity == request.identity and decision.with_small_cells)

    def needs_small_cells(self, request: Request) -> bool:
        """Return whether the request is a linear fit that gets no sums until its small cells are approved."""
        if not request.small_cells:
            return False
        try:
            content = json.loads(self.content_file(request).read_bytes())
        except ValueError, OSError:
            return request.progress == INEXACT and not request.is_plan
        config = content["run"]["config"]
        choices = content["site"]
        has_enough_in_total = (config.get("share_min_count") or 0) >= choices["min_count"]
        is_shared = choices.get("shares_min_count") and has_enough_in_total
        # Outliers stop a site under a shared minimum too.
        return config.get("fit") == "linear" and (not is_shared or request.progress == INEXACT)

    def verdict(self, request: Request) -> Verdict:
        """Return the decision that applies to a request now. The site may answer if it is approved or unasked."""
        decision = self.load(request.name, Decision)
        if decision and decision.identity == request.identity:
            return "approved" if decision.approves else "declined"
        if decision and not decision.approves:
            # The operator has refused other content under this name. A changed run then needs a new decision, even if
            # approvals are off. A summary changes with the data, so it stays declined. If it became undecided, the
            # coordinator could tell that the data have changed.
            return "declined" if request.name == SUMMARY else "undecided"
        needs_approval = self.asks or request.renewals > 0
        return "undecided" if needs_approval else "unasked"

    def note_shown(self, request: Request) -> None:
        """Record that the operator has seen this content."""
        self.save(request.name, _Shown(identity=request.identity, small_cells=request.small_cells))

    def may_be_mistaken(self, request: Request) -> bool:
        """Return whether a request has changed and was not shown since, so that an approval may mean the old one."""
        has_changed = request.replaces or request.renewals > 0
        shown = self.load(request.name, _Shown)
        return has_changed and (shown is None or shown.identity != request.identity)

    def has_shown_small_cells(self, request: Request) -> bool:
        """Return whether the operator has seen the small cells that the request has now."""
        return self.load(request.name, _Shown) == _Shown(identity=request.identity, small_cells=request.small_cells)

    def decide(self, request: Request, *, approves: bool, with_small_cells: bool = False) -> None:
        """Record the decision of the person who runs this process."""
        decision = Decision(
            identity=request.identity, approves=approves, by=operator(), with_small_cells=with_small_cells
        )
        # The site acts on a decision as soon as it is saved. So an approval is logged before that, and a refusal
        # after it. The log then never shows a sent message before its approval, or after a refusal.
        if approves:
            lines = ["with its small cells: --min-count does not apply to its sums"] if with_small_cells else []
            write_note(self.folder, "approved", study=request.name, by=decision.by, digest=request.digest, lines=lines)
        self.save(request.name, decision)
        if not approves:
            write_note(self.folder, "refused", study=request.name, by=decision.by, digest=request.digest)

    def load[M: BaseModel](self, name: str, kind: type[M]) -> M | None:
        """Return the record of one kind under a name, if there is one."""
        path = self._path(name, kind)
        try:
            return kind.model_validate_json(when_free(path.read_bytes))
        except FileNotFoundError:
            return None
        except ValidationError, OSError:
            hint = "restore it for the account that runs the site, or delete it and decide again"
            raise WrongUsageError(f"cannot read {path.absolute()}", hint=hint) from None

    def save(self, name: str, record: BaseModel) -> None:
        """Replace the record of this kind under a name."""
        self._write(self._path(name, type(record)), record.model_dump_json(indent=1))

    def _note_request(self, request: Request) -> None:
        write_note(self.folder, "asked", study=request.name, by=request.by, digest=request.digest, lines=request.lines)

    def _path(self, name: str, kind: type[BaseModel]) -> Path:
        return self._files / f"{to_file_name(name)}.{_SUFFIXES[kind]}.json"

    def _write(self, path: Path, text: str) -> None:
        create_private_folder(self._files)
        write_atomically(path, text.encode(errors="replace"))


_SUFFIXES: dict[type[BaseModel], str] = {
    Request: "request",
    Decision: "decision",
    ApprovalUse: "answers",
    _Shown: "shown",
}


def operator() -> str:
    """Return the account that runs this process, or the one behind sudo."""
    try:
        return os.environ.get("SUDO_USER") or getpass.getuser()
    except ImportError, KeyError, OSError:
        return f"account {account_id()}"
