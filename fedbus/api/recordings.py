"""Recorded runs. They offer the same events, view, report and tables as running ones, without a broker."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterable, Iterator, Mapping
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal

from fedbus.agents.core.learning.evaluation import EvaluationDetails
from fedbus.agents.core.schemas.attacks import AttackSpec
from fedbus.agents.core.schemas.events import ModelEvaluated
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.strategies.registry import register_strategy
from fedbus.agents.core.strategies.strategy import Strategy
from fedbus.api.results import Event, Report, public_event, report_of, study_html
from fedbus.bus.process.blocking import run_to_end
from fedbus.bus.recording import files
from fedbus.replays.outcome import Replay
from fedbus.replays.replay import replay_run
from fedbus.replays.what_if import Influence, OtherAggregation, OtherRound, WhatIf
from fedbus.reports.saved_report import save_report
from fedbus.reports.tables import TableName, table_of
from fedbus.result_tables.typed import as_frame
from fedbus.runs.fit_result import note_result
from fedbus.runs.views.doubts import earlier_result
from fedbus.runs.views.run import RunView
from fedbus.runs.views.user_results import users_of_result

if TYPE_CHECKING:
    from pandas import DataFrame


class Recording:
    """A run's file, as ``fedbus.load_recording`` reads it. It has a live run's view and tables, but needs no broker.

    Attributes:
        name: Name of the run.
    """

    def __init__(self, recorded: files.RecordingContent) -> None:
        self.name = recorded.run
        self._recorded = recorded

    def __repr__(self) -> str:
        return f"<Recording of {self.name}: {self.view.status}, {len(self._recorded.events)} events>"

    def events(self, since: int = 1) -> Iterator[Event]:
        """Return the events in order, starting at this stream sequence."""
        return (public_event(stored) for stored in self._recorded.events if stored.sequence >= since)

    @cached_property
    def view(self) -> RunView:
        """The run's final state: status, rounds, tasks and clients."""
        view = RunView.of(self._recorded.events)
        content = self._recorded.objects.get(view.fit_result_ref.sha256) if view.fit_result_ref else None
        if content:
            note_result(view, content)
        if view.started and view.has.side_by_side:
            dataset = self._recorded.objects.get(view.started.dataset.sha256)
            view.class_names = RunDataset.model_validate_json(dataset).classes if dataset else ()
        self._note_details(view, view.incomplete_evaluations)
        return view

    def report(self) -> Report:
        """Return the run's report."""
        if self.view.needs_base_details and (of_base := self._details_of(self.view.base_evaluation)):
            self.view.note_details(0, of_base)
        self.view.result_details = self._details_of(earlier_result(self.view))
        return report_of(self.view, self._details, self._recorded.events)

    def save_report(self, folder: str | os.PathLike[str]) -> list[Path]:
        """Write the files of ``fedbus report`` into a folder, and return their paths.

        Raises:
            OutputTakenError: A foreign or an edited file is in the way.
        """
        saved = run_to_end(save_report(files.bus_of(self._recorded), self.name, Path(folder)))
        return list(saved.paths)

    def _repr_html_(self) -> str | None:
        return study_html(self.view)

    def table(self, name: TableName) -> DataFrame:
        """Return a table as a data frame of pandas.

        Args:
            name: ``rounds``, ``users`` (one row per task), ``clients``, ``classes`` (precision, recall, F1 and
                AUC for each round and class), ``user_results`` (the accuracy for each user before and after), or
                ``coefficients`` (the estimates of a linear or additive model, with its notes in ``attrs["notes"]``).
                A study has a table for each CSV file of its report, such as ``baseline``, ``curves`` or ``refusals``.

        Raises:
            NoUserResultsError: The accuracy for each user cannot be computed. The message has the reason.
            TableUnknownError: There is no table with this name.
        """
        if name == "classes":
            self._note_details(self.view, self.view.evaluations.values())
        events = self._recorded.events
        return as_frame(table_of(self.view, name, lambda: users_of_result(self.view, events, self._details)))

    def _note_details(self, view: RunView, evaluations: Iterable[ModelEvaluated]) -> None:
        """Give a view the confusion matrices of these evaluations, as far as the recording includes them."""
        for evaluation in evaluations:
            if details := self._details_of(evaluation):
                view.note_details(evaluation.round, details)

    @property
    def _details(self) -> EvaluationDetails | None:
        """The confusion matrices of the newest evaluation."""
        return self._details_of(self.view.newest_evaluation)

    def _details_of(self, evaluation: ModelEvaluated | None) -> EvaluationDetails | None:
        ref = evaluation.details if evaluation else None
        content = self._recorded.objects.get(ref.sha256) if ref else None
        return EvaluationDetails.model_validate_json(content) if content else None

    def replay(self) -> Replay:
        """Replay this recording, as ``fedbus.replay`` does."""
        # A recording of the kind "summary" leaves out the users' updates, so their aggregation cannot be repeated.
        return replay_run(
            self._recorded.events, self._recorded.objects, has_updates=self._recorded.include != "summary"
        )

    def what_if(
        self,
        *,
        strategy: str | type[Strategy[Any]] | None = None,
        strategy_settings: Mapping[str, Any] | None = None,
        clip_to_median: float | None = None,
        attack: str | None = None,
        without: Collection[str] = (),
    ) -> DataFrame:
        """Return what the model of each round would have been with another aggregation, as a data frame.

        The recorded updates are aggregated again, without any training. Each round starts from its recorded model,
        because its updates were trained from that one::

            recording.what_if(strategy="median", without=["user-003"])

        Args:
            strategy: Name or class of the strategy. By default, that of the run.
            strategy_settings: Settings of the strategy.
            clip_to_median: Multiple of the median norm to which updates are clipped, or 0 for no clipping.
            attack: Attack in which some users forge their updates, such as ``"sign-flip,users=0.3"``, or ``"none"`` for
                the updates as they were trained.
            without: Users whose updates are left out.

        Raises:
            ObjectMissingError: The recording lacks updates or test examples. ``--include all`` records them.
            NoSingleUpdatesError: The run has secure aggregation, so only its strategy can be changed.
            FedbusError: The strategy, a setting or a user is unknown.
        """
        name = register_strategy(strategy) if isinstance(strategy, type) else strategy
        what_if = WhatIf(self._recorded)
        # None keeps the recorded run's attack, if it had one, whereas "none" removes it.
        forged: AttackSpec | Literal["none"] | None = None
        if attack is not None:
            forged = "none" if attack == "none" else AttackSpec.model_validate(attack)
        other = OtherAggregation(name, strategy_settings or {}, clip_to_median, forged, without)
        rows = what_if.by_round(other)
        return as_frame(what_if.table(rows, OtherRound))

    def influence(self, round: int | None = None) -> DataFrame:
        """Return how the update of each user changes the model of a round, as a data frame.

        The most helpful update comes first. The errors are those of ``what_if``.

        Args:
            round: The round. By default, the last one.
        """
        what_if = WhatIf(self._recorded)
        # An ``OtherAggregation`` without arguments keeps the run's own settings.
        return as_frame(what_if.table(what_if.by_user(round, OtherAggregation()), Influence))


def load_recording(path: str | os.PathLike[str]) -> Recording:
    """Load and verify a file that ``fedbus record``, ``fedbus demo`` or ``Run.record`` wrote.

    Raises:
        MalformedRecordingError: The file is damaged or not a recording.
        OSError: The file cannot be read.
    """
    return Recording(files.load_recording(Path(path)))


def replay(recorded: Recording | str | os.PathLike[str]) -> Replay:
    """Repeat the decisions of every agent in a recorded run, and compare them with the recorded ones.

    Scores are only compared with the recorded confusion matrices, so no model makes predictions.

    Args:
        recorded: A recording, or the path of its file.

    Raises:
        FedbusError: The file is missing or damaged, or lacks objects that the replay needs.
    """
    if not isinstance(recorded, Recording):
        recorded = load_recording(recorded)
    return recorded.replay()
