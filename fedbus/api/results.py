"""Define the public forms in which a Python program gets a run's results, be it live, simulated or recorded."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from html import escape
from typing import Any

from fedbus.agents.core.learning.evaluation import EvaluationDetails
from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.views.best import name_of
from fedbus.agents.core.views.side_by_side import pooled_text
from fedbus.bus.manual import with_local_pages
from fedbus.bus.process.logs import escaped
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.reports.build import build_report
from fedbus.reports.content import RunReport
from fedbus.reports.paper_files import paper_of
from fedbus.reports.text.agreement import true_accuracies_in_a_line
from fedbus.reports.text.real_users import absences, pooled_table, real_users_table
from fedbus.reports.text.results import choice_line, result_line
from fedbus.reports.text.rounds import model_headings, model_rows
from fedbus.reports.text.side_by_side import side_by_side_table
from fedbus.reports.text.visitors import visitor_lines
from fedbus.result_tables.text import NONE, TextTable, as_html
from fedbus.runs.views.run import RunView
from fedbus.runs.views.user_results import NoUserResultsError, users_of_result
from fedbus.statistics.fit_tables import effects_table, result_in_words
from fedbus.statistics.paper.document import Paper
from fedbus.statistics.paper.entries import tally


@dataclass(frozen=True)
class Event:
    """One step of a run, such as an update or a new model. A run's views and reports follow from its events.

    Attributes:
        sequence: Sequence number in the stream, which all runs share.
        time: When the broker stored the event, in UTC.
        data: The event's content, an instance of a class in ``fedbus.events``. After ``isinstance``, editors and type
            checkers know its fields.
    """

    sequence: int
    time: datetime
    # With the base class Payload, type checkers would refuse every field in programs that select events by ``type``.
    data: Any

    @property
    def type(self) -> str:
        """Return the event type, for example ``model.evaluated``."""
        payload: Payload = self.data
        return payload.TYPE


class Report(RunReport):
    """A run's scores, costs and warnings: ``report.json`` as typed fields. Notebooks display it as a table."""

    def __repr__(self) -> str:
        warnings = "".join(f"warning: {escaped(with_local_pages(line))}\n" for line in self.warnings)
        result = true_accuracies_in_a_line(self) or self._result_figure()
        return f"{warnings}<Report of {self.run}: {self.status}, {result}>"

    def _result_figure(self) -> str:
        if self.study:
            return tally(self.study)
        if self.side_by_side:
            return "; ".join(map(pooled_text, self.side_by_side.pooled)) or "no pooled scores"
        if self.result is None:
            return f"{self.metric.name} {NONE}"
        figure = self.result.further_figure(Criterion.parse(self.best_by)) or self.result.figure
        return f"{figure} with {name_of(self.result.round)}"

    def _caption(self) -> str:
        """Return the line above the table: warnings, how the run has ended, its result and its privacy."""
        warnings = "".join(f"Warning: {with_local_pages(line)}. " for line in self.warnings)
        reason = f" ({self.reason})" if self.reason else ""
        parts = [f"{warnings}{self.run}: {self.status}{reason}, {self.wall_seconds:.1f} s in all"]
        if accuracies := true_accuracies_in_a_line(self):
            parts.append(accuracies)
        parts.append(result_line(self))
        if self.visitors is None:
            parts.append(choice_line(self))
        if self.privacy is not None:
            parts.append(f"{self.privacy.line}. {' '.join(self.privacy.notes)}")
        return "; ".join(filter(None, parts))

    def _repr_html_(self) -> str:
        """Return the tables that Jupyter displays, with a row for each round's model.

        Visitors and sites score the models themselves. Their runs show these scores pooled. Other runs show the scores
        on the server's held-out examples.
        """
        if self.study:
            return Paper(self.study, self.run, is_rehearsal=self.is_rehearsal).fragment()
        caption = self._caption()
        if self.fit and (estimates := effects_table(self.fit)).rows:
            return as_html(estimates._replace(caption=" ".join(result_in_words(self.fit))))
        about_visitors = [f"{label}: {line}" for label, line in visitor_lines(self.visitors).items()]
        if about_visitors:
            return as_html(pooled_table(self)._replace(caption="; ".join([caption, *about_visitors])))
        if self.side_by_side:
            notes = "".join(f"<p>{escape(line)}</p>" for line in absences(self))
            return f"<p>{escape(caption)}</p>{as_html(side_by_side_table(self.side_by_side))}{notes}"
        if self.real_users:
            # These users are the sites, which also get a row each in a second table.
            return as_html(pooled_table(self)._replace(caption=caption)) + as_html(real_users_table(self))
        headings = ("model", *model_headings(self), "seconds")
        return as_html(TextTable(caption, headings, model_rows(self, "{:.1f}".format)))


def study_html(view: RunView) -> str | None:
    """Return a finished study's paper for a notebook. For other runs it is None, so that their ``repr`` is shown."""
    paper = paper_of(view)
    return paper.fragment() if paper else None


def public_event(stored: Stored) -> Event:
    """Convert a stored event to the public class."""
    return Event(stored.sequence, stored.time, stored.event.data)


def report_of(view: RunView, details: EvaluationDetails | None, events: Sequence[Stored] = ()) -> Report:
    """Build the report of a run from its view.

    ``details`` belong to the run's newest evaluation. If ``events`` contain results of single users, the report also
    describes their accuracy.
    """
    users = None
    with contextlib.suppress(NoUserResultsError):
        users = users_of_result(view, events, details)
    return Report(**dict(build_report(view, details, users=users)))
