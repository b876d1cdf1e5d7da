"""Remember the sets of rows over which a site has sent sums, so that a later plan cannot ask for nearly the same ones.

Each study has a file with the keyed hashes of all rows, as in ``released_data.py``, and a bit for each row and set.
For each computed number, it has a short *digest* of the value in each row, which is 0 outside the number's rows.
"""

from __future__ import annotations

import hashlib
import math
from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.learning.small_cells import is_small
from fedbus.bus.process.files import replacing
from fedbus.data.sites.content_keys import Keys
from fedbus.data.sites.source import SiteSource
from fedbus.data.sites.versions import differing_rows, version_keys
from fedbus.data.tables.table import Table
from fedbus.sites.examples.released_data import (
    RELEASED,
    columns_to_compare,
    keyed_hashes,
    read_key,
    reading_record,
    write_key,
)
from fedbus.sites.learner import SiteSetup
from fedbus.statistics.studies.standing_out import minority
from fedbus.statistics.studies.subsets import rows_beyond

MAX_STUDIES = 1_000
MAX_BYTES = 2**30
"""Beyond either limit, the site forgets its oldest studies."""
_SCRAMBLER = np.uint64(0x9E3779B97F4A7C15)
"""An odd factor, after which the first bits of a product depend on all bits of a number."""
_DIGESTS = 2**16 - 1


class AskedRows(NamedTuple):
    """A set among the rows of ``--data`` and ``--held-out``.

    Attributes:
        question: a digest that is equal only for the same sums.
        columns: the ``folded`` names of the summed columns, which have no blanks.
        unmasked_question: the same question without masks. After its answer, a masked one tells nothing new.
        undecided: the rows with or without which the sums would be the same.
    """

    question: str
    columns: frozenset[str]
    mask: NDArray[np.bool]
    unmasked_question: str | None = None
    undecided: NDArray[np.bool] | bool = False


class AskedNumber(NamedTuple):
    """A computed number: all its rows, its value in each row of the site, and the sets within which it is summed."""

    rows: AskedRows
    values: Floats
    cells: Sequence[NDArray[np.bool]]


class EarlierSet(NamedTuple):
    """The run that had a nearly equal set or number, and the persons in whom it differs."""

    run: str
    persons: int


class _Study(NamedTuple):
    """One file. ``hashes`` are sorted, and ``bits`` and ``digests`` are in their order.

    The fields from ``questions`` to ``undecided`` describe each set, and the later ones each number.
    """

    run: NDArray[np.str_]
    plan: NDArray[np.str_]
    columns: NDArray[np.str_]
    hashes: Keys
    questions: NDArray[np.str_]
    summed: NDArray[np.str_]
    sizes: NDArray[np.int64]
    bits: NDArray[np.uint8]
    undecided: NDArray[np.uint8]
    number_questions: NDArray[np.str_]
    number_columns: NDArray[np.str_]
    digests: NDArray[np.uint16]

    def positions_of(self, hashes: Keys) -> NDArray[np.intp]:
        """Return where it has each present row, or -1. Equal rows are paired in their order."""
        order = np.argsort(hashes, kind="stable")
        ordered = hashes[order]
        earlier_equals = np.arange(len(hashes)) - ordered.searchsorted(ordered)
        found = self.hashes.searchsorted(ordered) + earlier_equals
        positions = np.empty_like(found)
        positions[order] = np.where(found < self.hashes.searchsorted(ordered, "right"), found, -1)
        return positions

    def marks(self, bits: NDArray[np.uint8], positions: NDArray[np.intp]) -> NDArray[np.bool]:
        """Return which present rows have a bit. Those that the study lacks have none."""
        return np.asarray(np.unpackbits(bits, count=len(self.hashes) + 1)[positions] > 0)

    def hashes_of(self, position: int) -> Keys:
        return self.hashes.compress(np.unpackbits(self.bits[position], count=len(self.hashes)))


class ReleasedSubsets:
    """The record as one run sees it. Its methods raise WrongUsageError if a file is damaged.

    Args:
        shared_plan: the digest of a plan whose sets are compared with each other in the total of all sites. Its own
            earlier answers on the same rows are then not compared here.
    """

    def __init__(self, site_folder: Path, setup: SiteSetup, source: SiteSource, shared_plan: str = "") -> None:
        self._folder = site_folder / RELEASED / "subsets"
        self._setup = setup
        self._source = source.unmapped or source
        self._persons = source.persons
        self._shared_plan = shared_plan
        self._hashes = cache(self._hashes_by)

    def questions(self) -> set[str]:
        """Return the questions that the site has answered."""
        return {question for study in self._studies() for question in study.questions.tolist()}

    def has_other_studies(self) -> bool:
        """Return whether any earlier set would be compared."""
        return not all(map(self._is_own, self._studies()))

    def close_to[Name](self, asked: Mapping[Name, AskedRows]) -> dict[Name, EarlierSet]:
        """Return those that nearly equal an earlier set. The same question about the same rows tells nothing new."""
        close: dict[Name, EarlierSet] = {}
        repeated = set()
        for study in self._studies():
            hashes = self._hashes_for(study)
            has_same_rows = self._has_same_rows(study)
            is_own = self._is_own(study)
            for name, rows in asked.items():
                for question, count in self._differences(study, hashes, rows, has_same_rows=has_same_rows):
                    if count == 0 and question in (rows.question, rows.unmasked_question):
                        repeated.add(name)
                    elif 0 < count < self._setup.min_count and not is_own:
                        close.setdefault(name, EarlierSet(str(study.run), count))
        return {name: earlier for name, earlier in close.items() if name not in repeated}

    def numbers_close_to[Name](self, asked: Mapping[Name, AskedNumber]) -> dict[Name, EarlierSet]:
        """Return those that differ in only a few persons from an earlier number with a common column."""
        close: dict[Name, EarlierSet] = {}
        repeated = set()
        for study in self._studies() if asked else ():
            hashes = self._hashes_for(study)
            if hashes is None or not len(study.digests):
                continue
            positions = study.positions_of(hashes)
            is_own = self._is_own(study)
            for question, columns, digests in zip(
                study.number_questions, study.number_columns, study.digests, strict=True
            ):
                before = np.append(digests, 0)[positions]
                for name, number in asked.items():
                    rows = number.rows
                    if rows.columns.isdisjoint(columns.split()):
                        continue
                    differs = before != _digests(number, hashes)
                    if question in (rows.question, rows.unmasked_question) and not differs.any():
                        repeated.add(name)
                    elif not is_own and (persons := self._few_differing(number, differs, before != 0)):
                        close.setdefault(name, EarlierSet(str(study.run), persons))
        return {name: earlier for name, earlier in close.items() if name not in repeated}

    def _few_differing(self, number: AskedNumber, differs: NDArray[np.bool], was_summed: NDArray[np.bool]) -> int:
        """Return a small count of differing persons in a cell, or 0. Sums over other rows are compared as sets."""
        counts = (minority(differs[cell], self._persons[cell]) for cell in number.cells if was_summed[cell].all())
        return next((count for count in counts if is_small(count, self._setup.min_count)), 0)

    def remember(self, run: str, asked: Sequence[AskedRows], numbers: Sequence[AskedNumber] = ()) -> None:
        """Record sets and numbers. Call it before their sums leave."""
        if not asked:
            return
        key = self._key()
        columns = columns_to_compare(self._source, self._setup)
        if isinstance(self._source.held_out, Table):
            held_out = self._source.held_out.naming(columns)
            columns = tuple(name for name in columns if name in held_out.columns)
        hashes = self._hashes(columns, key)
        if hashes is None:
            hashes = np.zeros(len(asked[0].mask), np.uint64)
        order = np.argsort(hashes, kind="stable")
        study = _Study(
            run=np.array(run),
            plan=np.array(self._shared_plan),
            columns=np.array(columns, str),
            hashes=hashes[order],
            questions=np.array([rows.question for rows in asked]),
            summed=np.array([" ".join(sorted(rows.columns)) for rows in asked]),
            sizes=np.array([np.count_nonzero(rows.mask) for rows in asked]),
            bits=np.array([np.packbits(rows.mask[order]) for rows in asked]),
            undecided=np.array([np.packbits(np.broadcast_to(rows.undecided, len(order))[order]) for rows in asked]),
            number_questions=np.array([number.rows.question for number in numbers], str),
            number_columns=np.array([" ".join(sorted(number.rows.columns)) for number in numbers], str),
            digests=np.array([_digests(number, hashes)[order] for number in numbers], np.uint16),
        )
        # A repeated study replaces its file, and so pushes no other out of the record.
        digest = hashlib.sha256(b"".join(array.tobytes() for array in study if array is not study.run))
        write_key(self._folder, key)
        with replacing(self._folder / f"{digest.hexdigest()[:32]}.npz", mode=0o600) as file:
            np.savez(file, **study._asdict())
        self._forget_oldest()

    def _differences(
        self, study: _Study, hashes: Keys | None, rows: AskedRows, *, has_same_rows: bool
    ) -> Iterator[tuple[str, int]]:
        """Yield the question and the differing persons of each earlier set with a common column and a similar size."""
        size = int(np.count_nonzero(rows.mask))
        enough_rows = rows_beyond(self._setup.min_count, self._persons)
        positions = np.flatnonzero(np.abs(study.sizes - size) < enough_rows).tolist()
        positions = [position for position in positions if rows.columns & {*study.summed[position].split()}]
        if not positions:
            return
        now = size if hashes is None else np.sort(hashes[rows.mask])
        for position in positions:
            before = study.hashes_of(position)
            count = 0 if np.array_equal(before, now) else differing_rows(before, now)
            if has_same_rows:
                # No row was edited, so each row that leaves the set is another one than those that enter it.
                count = 2 * count - abs(len(before) - size)
            if 0 < count < enough_rows and hashes is not None and _have_same_sums(study, position, hashes, rows):
                continue
            if self._persons.recur and 0 < count < enough_rows:
                count = self._differing_persons(study, position, hashes, rows.mask)
            yield str(study.questions[position]), count

    def _differing_persons(self, study: _Study, position: int, hashes: Keys | None, mask: NDArray[np.bool]) -> int:
        """Count the persons in whom two sets differ. Rows that the table has lost count as few persons as they can."""
        before = int(study.sizes[position])
        if hashes is None:
            return math.ceil(abs(before - np.count_nonzero(mask)) / self._persons.most_rows)
        was_in_set = study.marks(study.bits[position], study.positions_of(hashes))
        lost = before - np.count_nonzero(was_in_set)
        return max(self._persons.count(was_in_set != mask), math.ceil(lost / self._persons.most_rows))

    def _is_own(self, study: _Study) -> bool:
        return bool(self._shared_plan) and str(study.plan) == self._shared_plan and self._has_same_rows(study)

    def _has_same_rows(self, study: _Study) -> bool:
        hashes = self._hashes_for(study)
        return hashes is not None and np.array_equal(np.sort(hashes), study.hashes)

    def _hashes_for(self, study: _Study) -> Keys | None:
        return self._hashes(tuple(study.columns.tolist()), self._key())

    def _hashes_by(self, columns: tuple[str, ...], key: bytes) -> Keys | None:
        """Return the hash of each present row, or None if a table lacks these columns."""
        data, held_out = version_keys(self._source, columns)
        if isinstance(data, int) or isinstance(held_out, int):
            return None
        return keyed_hashes(np.concatenate([data, held_out]), key)

    def _key(self) -> bytes:
        """Return the record's key. A new record takes that of the versions, so that the rows are hashed only once."""
        folder = self._folder if self._newest_first() else self._folder.parent
        with reading_record(folder):
            return read_key(folder)

    def _newest_first(self) -> list[Path]:
        return sorted(self._folder.glob("*.npz"), key=lambda path: path.stat().st_mtime_ns, reverse=True)

    def _studies(self) -> Iterator[_Study]:
        for path in self._newest_first():
            with reading_record(self._folder), path.open("rb") as file, np.load(file) as saved:
                study = _Study(*(saved[name] for name in _Study._fields))
            yield study

    def _forget_oldest(self) -> None:
        newer_bytes = 0
        for newer_studies, path in enumerate(self._newest_first()):
            if newer_studies >= MAX_STUDIES or newer_bytes > MAX_BYTES:
                path.unlink()
            else:
                newer_bytes += path.stat().st_size


def _have_same_sums(study: _Study, position: int, hashes: Keys, rows: AskedRows) -> bool:
    """Return whether a set differs from an earlier one only in rows that were there, and that one leaves undecided."""
    positions = study.positions_of(hashes)
    was_in_set = study.marks(study.bits[position], positions)
    is_undecided = (positions >= 0) & rows.undecided
    if len(study.undecided):
        is_undecided |= study.marks(study.undecided[position], positions)
    has_lost_rows = np.count_nonzero(was_in_set) < study.sizes[position]
    return not has_lost_rows and bool(is_undecided[was_in_set != rows.mask].all())


def _digests(number: AskedNumber, hashes: Keys) -> NDArray[np.uint16]:
    """Return the digest in each row. Single precision drops rounding errors, and adding 0 drops the sign of -0."""
    with np.errstate(over="ignore"):
        bits = (number.values.astype(np.float32) + 0).view(np.uint32)
    scrambled = ((hashes ^ bits) * _SCRAMBLER) >> np.uint64(32)
    return np.where(number.rows.mask, 1 + scrambled % _DIGESTS, 0).astype(np.uint16)
