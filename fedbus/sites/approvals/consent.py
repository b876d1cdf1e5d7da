"""Hold a run to what the site's operator has approved.

The operator approves the start of a run, but the coordinator sends each task later, and could change it. So the site
derives the expected settings of each task itself, and answers no more tasks and models than the run has announced.
"""

from __future__ import annotations

import hashlib
import logging
from collections.abc import Sequence

from fedbus.agents.client.trainer import TaskGivenUpError
from fedbus.agents.core.schemas.events import RunStarted, TaskAssigned
from fedbus.agents.core.schemas.protection import Statement
from fedbus.agents.core.schemas.real_users import Waiting
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.bus.schemas.values import Ref
from fedbus.sites.approvals.task_checks import check_round, check_task, most_models
from fedbus.sites.participant import OwnCells, task_identity
from fedbus.sites.records.study_book import ApprovalUse, Request, StudyBook

DECISION_EVERY_S = 0.25
"""Seconds between two looks for a new decision. The site also looks just before it sends anything."""
log = logging.getLogger(__name__)


class PausedError(TaskGivenUpError):
    """The site must not send what it was working on, because its operator's decision or its data have changed."""


class Consent:
    """The operator's present decision on one request. It can change at any time, so each check reads it anew."""

    def __init__(self, book: StudyBook, request: Request) -> None:
        self._book = book
        self._request = request

    @property
    def lacking(self) -> Waiting | None:
        """The reason why the site has no approval now, or None if it may answer."""
        verdict = self._book.verdict(self._request)
        if verdict == "undecided" or verdict == "declined":
            return verdict
        return None

    @property
    def approves_small_cells(self) -> bool:
        """Whether the operator's present approval includes the small cells of a fit."""
        return self._book.approves_small_cells(self._request)

    @property
    def is_approved(self) -> bool:
        """Whether the operator has approved the request. A site that takes part without asking has not."""
        return self._book.verdict(self._request) == "approved"

    def why_waiting(self, *, has_usable_data: bool) -> Waiting | None:
        """Return why the site must not answer now, or None.

        The coordinator learns the reason. A lacking approval comes first, because it reveals nothing about the data.
        """
        if lacking := self.lacking:
            return lacking
        return None if has_usable_data else "held_back"

    def check(self) -> None:
        """Raise PausedError unless the site may answer now."""
        if self.lacking:
            raise PausedError("the study has no approval")

    def explain(self, waiting: Waiting) -> None:
        """Log what the request waits for."""
        name = self._request.name
        if waiting == "undecided":
            read = self._book.command("studies", name)
            approve = self._book.command("approve", name)
            log.info("%s: waits for your decision; to read it: %s; to approve it: %s", name, read, approve)
        elif waiting == "declined":
            log.info("%s: is refused, so the site sends nothing for it", name)
        else:
            log.info("%s: waits until the site can use its changed data", name)

    def explain_inexact(self, cells: OwnCells) -> None:
        """Log why a linear fit or a plan gets no sums, and what the operator can do."""
        name = self._request.name
        for sentence in (*cells.small, *cells.invalid_values):
            log.warning("%s: %s", name, sentence)
        log.warning(
            "%s: gets no sums, because they would show small cells or would not be exact; to decide: %s",
            name,
            self._book.command("studies", name),
        )

    def admit_task(self, started: RunStarted, task: TaskAssigned, spec: TaskSpec, helpers: Sequence[Statement]) -> None:
        """Check and count a task before the site trains it. A run that needs no approval has no such limits.

        Args:
            helpers: what the helpers have promised for the run.

        Raises:
            SiteProblemError: the task departs from the approved run.
            PausedError: the run has no approval, or has used up its approved number of tasks.
        """
        if self._is_unasked():
            return
        check_task(started, task.round, spec, helpers, has_state=task.state is not None)
        # A task that is assigned again uses up nothing.
        self._count("updates", task_identity(task), started.config.rounds)

    def admit_model(self, started: RunStarted, number: int, model: Ref) -> None:
        """Count a model that the site is asked to score. Raise as ``admit_task`` does."""
        if self._is_unasked():
            return
        check_round(started, number)
        self._count("scores", f"{number} {model.sha256}", most_models(started))

    def _is_unasked(self) -> bool:
        """Return whether the site takes part without an approval. Raise PausedError if it must not take part."""
        self.check()
        return self._book.verdict(self._request) == "unasked"

    def _count(self, kind: str, question: str, most: int) -> None:
        """Record a task or model, which ``question`` identifies. A repeated one counts only once.

        After ``most`` different ones of a kind, ask the operator again, and raise PausedError. That can be harmless: a
        coordinator that was restored from a backup repeats rounds with other models.
        """
        request = self._request
        # The count is stored, so that a restart keeps it.
        use = self._book.load(request.name, ApprovalUse)
        # A changed or renewed request has another identity, and its count begins again.
        if use is None or use.identity != request.identity:
            use = ApprovalUse(identity=request.identity)
        released = use.given.setdefault(kind, set())
        released.add(hashlib.sha256(question.encode()).hexdigest())
        if len(released) > most:
            log.warning("%s: the coordinator asks for more than the %d %s that you approved", request.name, most, kind)
            self._request = self._book.ask_again(request)
            raise PausedError("the study needs a new approval")
        self._book.save(request.name, use)
