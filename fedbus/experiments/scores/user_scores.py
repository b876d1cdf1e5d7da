"""Keep the accuracy of each user of an experiment's run in a CSV file beside its recording.

A recording has neither the held-back examples nor the users' personal models, so the accuracies are measured right
after the simulation.
"""

from __future__ import annotations

import csv
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from fedbus.bus.errors import MalformedRecordingError
from fedbus.bus.interface import EventBus
from fedbus.bus.process.blocking import run_to_end
from fedbus.bus.process.outputs import Output
from fedbus.bus.schemas.envelope import Stored
from fedbus.reports.tables import results_table
from fedbus.result_tables.typed import as_csv
from fedbus.runs.views.user_results import NoUserResultsError
from fedbus.simulation.user_accuracy import measure_users

USER_SCORES = Output("scores of users")


def users_file(recording: Path) -> Path:
    """Return the file with the accuracy for each user of a recorded run."""
    return recording.with_name(recording.name.removesuffix(".gz").removesuffix(".jsonl") + ".users.csv")


def write_users(bus: EventBus, events: Sequence[Stored], recording: Path, workers: int) -> None:
    """Measure the users on their held-back examples, and write a row for each. The file is empty if none has any."""
    text = ""
    with suppress(NoUserResultsError):
        # Sweeps compare methods after the same number of rounds.
        results = run_to_end(measure_users(bus, events, alone=False, workers=workers, is_last_round=True))
        text = as_csv(results_table(results))
    USER_SCORES.write(users_file(recording), text.encode())


def read_users(recording: Path) -> list[float]:
    """Return the accuracy of each user after a recorded run, if it was measured.

    Raises:
        MalformedRecordingError: the file is damaged.
    """
    path = users_file(recording)
    if not path.is_file():
        return []
    try:
        text = path.read_text(encoding="utf-8")
        if not text.endswith("\n"):
            raise ValueError("it is cut off")
        return [float(row["after"]) for row in csv.DictReader(text.splitlines(keepends=True))]
    except (KeyError, TypeError, ValueError, csv.Error) as error:
        raise MalformedRecordingError(f"{path.name} is damaged: {error}", hint="simulate the run again") from None
