"""Keep the accuracy for each user beside the recording of a run, which has neither their examples nor their models."""

from __future__ import annotations

import csv
import statistics
from contextlib import suppress
from pathlib import Path

from fedbus.agents.core.views.user_results import NoUserResultsError
from fedbus.agents.tools.analysis.tables import as_csv, results_table
from fedbus.agents.tools.analysis.users.measure import measure_users
from fedbus.agents.tools.simulation.simulate import SimulatedBus, complete
from fedbus.bus.errors import MalformedRecordingError
from fedbus.bus.process.files import write_atomically

ENDING = ".users.csv"


def users_file(recording: Path) -> Path:
    """Return the file with the accuracy for each user of a recorded run."""
    return recording.with_name(recording.name.removesuffix(".gz").removesuffix(".jsonl") + ENDING)


def write_users(simulated: SimulatedBus, recording: Path, workers: int) -> None:
    """Measure the users on their held-back examples, and write a row for each. The file is empty if none has any."""
    text = ""
    with suppress(NoUserResultsError):
        results = complete(measure_users(simulated.bus, list(simulated.bus.log), alone=False, workers=workers))
        text = as_csv(results_table(results))
    recording.parent.mkdir(parents=True, exist_ok=True)
    write_atomically(users_file(recording), text.encode())


def mean_of_users(recording: Path) -> float | None:
    """Return the mean accuracy of the users after a recorded run, or None if it was not measured.

    Raises:
        MalformedRecordingError: the file is damaged.
    """
    path = users_file(recording)
    if not path.is_file():
        return None
    try:
        with path.open(encoding="utf-8", newline="") as file:
            accuracies = [float(row["after"]) for row in csv.DictReader(file)]
    except (KeyError, TypeError, ValueError) as error:
        raise MalformedRecordingError(f"{path.name} is damaged: {error}", hint="simulate the run again") from None
    return statistics.fmean(accuracies) if accuracies else None
