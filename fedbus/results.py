"""Define the public forms in which a Python program gets a run's results, be it live, simulated or recorded."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from fedbus.agents.core.learning.evaluation import EvaluationDetails
from fedbus.agents.core.views.run import RunView
from fedbus.agents.core.views.user_results import NoUserResultsError, user_results
from fedbus.agents.tools.analysis import report
from fedbus.agents.tools.analysis.report.real_text import pooled_table, real_users_table
from fedbus.agents.tools.analysis.report.rounds_text import model_headings, model_rows
from fedbus.agents.tools.analysis.report.text import best_in_words
from fedbus.agents.tools.analysis.report.visitor_text import visitor_lines
from fedbus.agents.tools.analysis.text_tables import NONE, TextTable, as_html
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.logs import escaped
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload


class RunFailedError(FedbusError):
    """The run that a program waits for (`await run.wait()`) has failed; the message contains the reason.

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


class Report(report.RunReport):
    """The content of ``report.json`` as typed fields. Notebooks display it as a table."""

    def __repr__(self) -> str:
        metric = self.metric
        value = self.metric.of(self.final)
        doubts = "".join(f"warning: {escaped(line)}\n" for line in self.warnings)
        return f"{doubts}<Report of {self.run}: {self.status}, {metric.name} {metric.text(value, NONE)}>"

    def _caption(self) -> str:
        """Return the line above the table: warnings, how the run has ended, its best round and its privacy."""
        doubts = "".join(f"Warning: {line}. " for line in self.warnings)
        reason = f" ({self.reason})" if self.reason else ""
        parts = [f"{doubts}{self.run}: {self.status}{reason}, {self.wall_seconds:.1f} s in all"]
        if best := best_in_words(self):
            parts.append(best)
        if self.privacy is not None:
            parts.append(f"{self.privacy.line}. {' '.join(self.privacy.notes)}")
        return "; ".join(parts)

    def _repr_html_(self) -> str:
        caption = self._caption()
        lines = [f"{label}: {line}" for label, line in visitor_lines(self.visitors).items()]
        if lines:
            return as_html(pooled_table(self)._replace(caption="; ".join([caption, *lines])))
        if self.real_users:
            return as_html(pooled_table(self)._replace(caption=caption)) + as_html(real_users_table(self))
        headings = ("model", *model_headings(self), "seconds")
        return as_html(TextTable(caption, headings, model_rows(self, "{:.1f}".format)))


def public_event(stored: Stored) -> Event:
    """Convert a stored event to the public class."""
    return Event(stored.sequence, stored.time, stored.event.data)


def report_of(view: RunView, details: EvaluationDetails | None, events: Sequence[Stored] = ()) -> Report:
    """Build the report of a run. ``details`` are those of its newest evaluation. ``events`` add the users' accuracy."""
    users = None
    with contextlib.suppress(NoUserResultsError):
        users = user_results(events, details)
    return Report(**dict(report.build_report(view, details, users=users)))
