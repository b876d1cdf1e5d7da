"""Remember how a site has divided its examples in each run, so that a run that continues another one does the same.

Otherwise, the site would score a model on examples that it has trained on in the earlier run.

The site decides this alone, so it works with any server. Its log of sent messages names each model that it has scored.
A run in that log without a record was joined by an earlier version, which divided the examples by position.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.tools.sites.learner import SiteRun
from fedbus.bus.process.files import write_atomically
from fedbus.bus.schemas.values import Frozen
from fedbus.data.sites.split_rule import Split

SPLITS = ".splits"
"""The folder in a site's folder that has a record for each run. Unlike a run's own folder, nobody moves it away."""


class _Record(Frozen):
    """The split of a run, and when this version first opened that run."""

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
    """Return the file that records a run's split. Call it before the run's work folder is made.

    ``untrained`` is the SHA-256 of the parameters with which the run's model was built.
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
    # The log has whole seconds.
    record = _Record(run=started.run, since=datetime.now(UTC).replace(microsecond=0), split=split)
    path.parent.mkdir(mode=0o700, exist_ok=True)
    write_atomically(path, record.model_dump_json().encode())
    return path


def read_split(run: SiteRun) -> Split:
    """Return the split of a run, as far as it is settled."""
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
    """Return an entry of the run that has trained this run's first model, if the site has taken part in that."""
    base = started.base_model.sha256
    # Round 0 does not count, because unrelated runs begin with the same untrained model.
    trained = [entry for entry in scored if entry.round > 0]
    entries = [entry for entry in trained if entry.model == base]
    # The site has not scored that model if it was away then, or if the run was cancelled.
    if not entries and started.forked_from is not None:
        entries = [entry for entry in scored if entry.run == started.forked_from.run]
    # A trained model of unknown origin may come from any run that began with the same untrained one.
    if not entries and base != untrained:
        entries = [entry for entry in scored if entry.model == untrained]
    return entries[-1] if entries else None


def _split_of(origin: _Scored, folder: Path) -> Split:
    """Return the split with which the site has scored a model. Several runs can have had the same name."""
    records = [_read(path) for path in folder.glob("*.json")]
    records = [record for record in records if record.run == origin.run]
    records.sort(key=lambda record: record.since)
    earlier = [record for record in records if record.since <= origin.time]
    if earlier:
        return earlier[-1].split
    # The site may have been upgraded later in that run, and has then recorded its positions.
    if records and records[0].split.by_position:
        return records[0].split
    return Split(by_position=True)


def _scored_models(sent_log: Path) -> Iterator[_Scored]:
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
            except (ValueError, KeyError, TypeError):
                # A crash or a full disk can leave half a line.
                continue
