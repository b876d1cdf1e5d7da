"""Events and reports, which running and recorded runs have in common."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from html import escape
from typing import Any

from fedbus.agents.core.learning.scores import EvaluationDetails
from fedbus.agents.core.schemas.run_config import noun_for_examples
from fedbus.agents.core.views.metric import metric_of
from fedbus.agents.core.views.run import RunView
from fedbus.agents.core.views.user_results import NoUserResultsError, user_results
from fedbus.agents.tools.analysis import report
from fedbus.agents.tools.analysis.report.table import NONE, best_in_words, marked_accuracy, number
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload


class RunFailedError(FedbusError):
    """The run failed. The message gives the reason.

    Attributes:
        run: The failed run if it was simulated, with its events and tables.
    """

    code = "run_failed"
    run: Any = None


@dataclass(frozen=True)
class Event:
    """An event of a run.

    Attributes:
        sequence: Sequence number in the stream, which all runs share.
        time: When the broker stored the event, in UTC.
        data: The event's content, an instance of a class in ``fedbus.events``.
    """

    sequence: int
    time: datetime
    data: Payload

    @property
    def type(self) -> str:
        """Return the event type, for example ``model.evaluated``."""
        return self.data.TYPE


class Report(report.Report):
    """The content of ``report.json`` as typed fields. Notebooks display it as a table."""

    def __repr__(self) -> str:
        metric, value = metric_of(self.kind), self.final.accuracy
        return f"<Report of {self.run}: {self.status}, {metric.name} {NONE if value is None else metric.text(value)}>"

    def _repr_html_(self) -> str:
        metric, own, rows = metric_of(self.kind), self.own_by_round, []
        if self.base:
            quality = metric.cells(own.get(0), marked_accuracy(self, 0), self.base.mean_absolute_error)
            rows.append(("base", *quality, number(self.base.loss, 3), *[NONE] * 3))
        for row in self.rounds:
            updates = f"{row.updates_accepted}/{row.updates_accepted + row.updates_missing}"
            quality = metric.cells(own.get(row.round), marked_accuracy(self, row.round), row.mean_absolute_error)
            counts = (str(row.trained_images), updates, number(row.seconds, 1))
            rows.append((f"round {row.round}", *quality, number(row.loss, 3), *counts))
        reason = f" ({self.reason})" if self.reason else ""
        best = f"; {text}" if (text := best_in_words(self)) else ""
        caption = escape(f"{self.run}: {self.status}{reason}, {self.wall_seconds:.1f} s in all{best}")
        headings = ("model", *metric.headings(noun_for_examples(self.kind)), "loss", "trained", "updates", "seconds")
        head = "".join(f"<th>{name}</th>" for name in headings)
        body = "".join(f"<tr>{''.join(f'<td>{escape(cell)}</td>' for cell in row)}</tr>" for row in rows)
        return f"<table><caption>{caption}</caption><thead><tr>{head}</tr></thead><tbody>{body}</tbody></table>"


def public_event(stored: Stored) -> Event:
    """Convert a stored event to the public class."""
    return Event(stored.sequence, stored.time, stored.event.data)


def report_of(view: RunView, details: bytes | None, events: Sequence[Stored] = ()) -> Report:
    """Build the report of a run.

    ``details`` is the object with the confusion matrices of its newest evaluation. ``events`` add the accuracy for each
    user.
    """
    matrices = EvaluationDetails.model_validate_json(details) if details is not None else None
    users = None
    with contextlib.suppress(NoUserResultsError):
        users = user_results(events, matrices)
    return Report(**dict(report.build_report(view, matrices, users=users)))
