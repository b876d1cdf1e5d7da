"""Remember each run's split of a site's examples into training and held-out ones.

A run that continues another one must use the same split. Otherwise, the site would score a model on examples that it
has trained on in the earlier run.

The site finds that earlier run without help from the server: its log of sent messages names each model that it has
scored.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

from pydantic import ValidationError

from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.bus.process.files import write_atomically
from fedbus.bus.process.systems import create_private_folder
from fedbus.bus.schemas.values import Frozen
from fedbus.data.sites.split_rule import Split
from fedbus.sites.learner import SiteRun
from fedbus.sites.records.audit import entries_in

SPLITS = ".splits"
"""The folder in a site's folder that has a record for each run. Unlike a run's own folder, nobody moves it away."""


class SplitRecord(Frozen):
    """The split of a run, and the time at which this record was first written."""

    run: str
    since: datetime
    split: Split

    def write(self, path: Path) -> None:
        """Replace the file of this record."""
        create_private_folder(path.parent)
        write_atomically(path, self.model_dump_json().encode())


class Scored(NamedTuple):
    """A model that the site has scored, from its log. ``model`` is the SHA-256."""

    run: str
    round: int
    model: str
    time: datetime


def choose_split(sent_log: Path, work: Path, started: RunStarted, untrained: str) -> Path:
    """Choose and record a run's split unless it has one, and return the path of the record.

    Args:
        work: the site's work folder for the run.
        untrained: the SHA-256 of the parameters with which the run's model was built.
    """
    path = record_file(sent_log.parent, work)
    if not path.exists():
        origin = _origin([*scored_models(sent_log)], started, untrained)
        split = _split_of(origin, sent_log.parent) if origin else Split()
        # `since` is compared with times in the log, which has only whole seconds.
        SplitRecord(run=started.run, since=datetime.now(UTC).replace(microsecond=0), split=split).write(path)
    return path


def record_file(folder: Path, work: Path) -> Path:
    """Return the file in a site's folder for the run with this work folder."""
    return folder / SPLITS / f"{work.name.lstrip('.')}.json"


def records_of(folder: Path, run: str) -> dict[Path, SplitRecord]:
    """Return the records of all runs with this name in a site's folder, oldest first."""
    records = sorted(((path, _read(path)) for path in (folder / SPLITS).glob("*.json")), key=lambda it: it[1].since)
    return {path: record for path, record in records if record.run == run}


def read_split(run: SiteRun) -> Split:
    """Return the recorded split of a run, or a new one for a simulated site, which has no record.

    A new split is empty. Once the site has read its data, ``keep_split`` stores the hashes of each side's examples.
    """
    return _read(run.split_file).split if run.split_file else Split()


def keep_split(run: SiteRun, split: Split) -> None:
    """Record the split with which the site has read its data for a run."""
    if run.split_file is None:
        return
    record = _read(run.split_file)
    if record.split != split:
        record.model_copy(update={"split": split}).write(run.split_file)


def _read(path: Path) -> SplitRecord:
    try:
        return SplitRecord.model_validate_json(path.read_bytes())
    except ValidationError:
        raise WrongUsageError(f"cannot read the split in {path.absolute()}", hint="restore it from a backup") from None


def _origin(scored: Sequence[Scored], started: RunStarted, untrained: str) -> Scored | None:
    """Return a log entry of the earlier run that trained this run's base model, or None if the site knows of none."""
    base = started.base_model.sha256
    # Round 0 does not count, because unrelated runs begin with the same untrained model.
    trained = [entry for entry in scored if entry.round > 0]
    entries = [entry for entry in trained if entry.model == base]
    # The site has not scored the base model if it was away or the earlier run was cancelled. A fork names that run.
    if not entries and started.forked_from is not None:
        entries = [entry for entry in scored if entry.run == started.forked_from.run]
    # A trained model of unknown origin may come from any run that began with the same untrained one.
    if not entries and base != untrained:
        entries = [entry for entry in scored if entry.model == untrained]
    return entries[-1] if entries else None


def _split_of(origin: Scored, folder: Path) -> Split:
    """Return the split with which the site has scored a model.

    Several runs can have had the same name, so take the last record of that name from before the log entry.
    """
    records = [*records_of(folder, origin.run).values()]
    earlier = [record for record in records if record.since <= origin.time]
    if earlier:
        return earlier[-1].split
    # The clock was set back, or the record is lost.
    return records[0].split if records else Split()


def scored_models(sent_log: Path) -> Iterator[Scored]:
    """Yield the evaluations in the site's log of sent messages, oldest first."""
    for entry in entries_in(sent_log.parent, "/site/evaluations"):
        # A note can quote that address too.
        with contextlib.suppress(ValueError, KeyError, TypeError):
            event = entry["message"]["event"]
            yield Scored(event["run"], event["round"], event["model"], datetime.fromisoformat(entry["time"]))
