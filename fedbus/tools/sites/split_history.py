"""Remember each run's split of a site's examples into training and held-out ones.

A run that continues another one must use the same split. Otherwise, the site would score a model on examples that it
has trained on in the earlier run.

The site finds that earlier run without help from the server: its log of sent messages names each model that it has
scored. Older versions of fedbus kept no records, and split the examples by their position instead of their content. So
a run that is in the log, but has no record, has a split ``by_position``.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

from fedbus.agents.core.schemas.events import RunStarted
from fedbus.bus.process.files import write_atomically
from fedbus.bus.process.systems import create_private_folder
from fedbus.bus.schemas.values import Frozen
from fedbus.data.sites.split_rule import Split
from fedbus.tools.sites.learner import SiteRun

SPLITS = ".splits"
"""The folder in a site's folder that has a record for each run. Unlike a run's own folder, nobody moves it away."""


class _Record(Frozen):
    """The split of a run, and the time at which this record was first written."""

    run: str
    since: datetime
    split: Split


class _Scored(NamedTuple):
    """A model that the site has scored, from its log. ``model`` is the SHA-256."""

    run: str
    round: int
    model: str
    time: datetime


def choose_split(sent_log: Path, work: Path, started: RunStarted, untrained: str) -> Path:
    """Choose and record a run's split unless it has one, and return the path of the record.

    Args:
        work: the site's work folder for the run. For a new run, it must not exist yet.
        untrained: the SHA-256 of the parameters with which the run's model was built.
    """
    path = sent_log.parent / SPLITS / f"{work.name.lstrip('.')}.json"
    if path.exists():
        return path
    if work.exists():
        # Only an earlier version makes a work folder without a record.
        split = Split(by_position=True)
    elif origin := _origin([*_scored_models(sent_log)], started, untrained):
        split = _split_of(origin, path.parent)
    else:
        split = Split()
    # `since` is compared with times in the log, which has only whole seconds.
    record = _Record(run=started.run, since=datetime.now(UTC).replace(microsecond=0), split=split)
    create_private_folder(path.parent)
    write_atomically(path, record.model_dump_json().encode())
    return path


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
        write_atomically(run.split_file, record.model_copy(update={"split": split}).model_dump_json().encode())


def _read(path: Path) -> _Record:
    return _Record.model_validate_json(path.read_bytes())


def _origin(scored: Sequence[_Scored], started: RunStarted, untrained: str) -> _Scored | None:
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


def _split_of(origin: _Scored, folder: Path) -> Split:
    """Return the split with which the site has scored a model.

    Several runs can have had the same name, so take the last record of that name from before the log entry.
    """
    records = [_read(path) for path in folder.glob("*.json")]
    records = [record for record in records if record.run == origin.run]
    records.sort(key=lambda record: record.since)
    earlier = [record for record in records if record.since <= origin.time]
    if earlier:
        return earlier[-1].split
    # No record is that old, so an older version of fedbus scored the model. If the site was upgraded during that run,
    # the first record belongs to it, and says which example had which position.
    if records and records[0].split.by_position:
        return records[0].split
    return Split(by_position=True)


def _scored_models(sent_log: Path) -> Iterator[_Scored]:
    """Yield the evaluations in the site's log of sent messages, oldest first."""
    if not sent_log.exists():
        return
    with sent_log.open(encoding="utf-8", errors="replace") as lines:
        for line in lines:
            if "/site/evaluations" not in line:
                continue
            try:
                entry = json.loads(line)
                event = entry["message"]["event"]
                yield _Scored(event["run"], event["round"], event["model"], datetime.fromisoformat(entry["time"]))
            except ValueError, KeyError, TypeError:
                # A crash or a full disk can leave half a line.
                continue
