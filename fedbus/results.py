"""Events and reports, which running and recorded runs have in common."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from fedbus.agents.core.learning.scores import EvaluationDetails
from fedbus.agents.core.views.run import RunView
from fedbus.agents.core.views.user_results import NoUserResultsError, user_results
from fedbus.agents.tools.analysis import report
from fedbus.agents.tools.analysis.report.real_text import pooled_table, real_users_table, visitor_lines
from fedbus.agents.tools.analysis.report.text import best_in_words, model_headings, model_rows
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
        metric, value = self.metric, self.metric.of(self.final)
        doubts = "".join(f"warning: {escaped(line)}\n" for line in self.warnings)
        return f"{doubts}<Report of {self.run}: {self.status}, {metric.name} {metric.text(value, NONE)}>"

    def _repr_html_(self) -> str:
        reason = f" ({self.reason})" if self.reason else ""
        best = f"; {text}" if (text := best_in_words(self)) else ""
        caption = f"{self.run}: {self.status}{reason}, {self.wall_seconds:.1f} s in all{best}"
        caption = "".join(f"Warning: {line}. " for line in self.warnings) + caption
        if self.privacy is not None:
            caption = f"{caption}; {self.privacy.line}. {' '.join(self.privacy.notes)}"
        if lines := [f"{label}: {line}" for label, line in visitor_lines(self.visitors).items()]:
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
