"""Track which version of its data a running site may use, while other programs change the files.

The site reads changed files once they are completely written. It holds back the new version in two cases: the files are
unreadable, or so few rows have changed that the difference of two releases would reveal these rows.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.installation import install_command, is_site_install
from fedbus.data.errors import SourceMissingError
from fedbus.sites.learner import SiteSetup
from fedbus.sites.records.file_versions import stamp_of
from fedbus.sites.records.study_book import StudyBook

if TYPE_CHECKING:
    from fedbus.sites.examples.released_data import ComparedRows

LOOK_EVERY_S = 0.5
LOOKING_SHARE = 0.02
"""The largest share of its time that a site spends on listing a large folder."""
SETTLE_S = 2.0
"""Seconds without a change after which files count as completely written."""
MID_LINE_SETTLE_S = 60.0
"""The same for a table that now ends within a line. Its writer has probably stalled."""
_LINE_FORMATS = (".csv", ".tsv", ".jsonl")
log = logging.getLogger(__name__)


@dataclass(frozen=True)
class DataVersion:
    """The site's data at one moment.

    Attributes:
        summary: the counts and sums of the columns, as JSON. None if own code reads them, or they need a teacher.
        rows: the comparison with earlier versions. None if fedbus cannot read the rows, or need not compare them.
        needs_teacher: whether the files are photos that only a run with a teacher can use. Its groups hide a change.
    """

    summary: bytes | None
    rows: ComparedRows | None
    needs_teacher: bool = False

    @property
    def is_read_by_code(self) -> bool:
        """Whether the site's own code reads the files. It can do so again at any time."""
        return self.summary is None and not self.needs_teacher

    @property
    def is_opaque(self) -> bool:
        """Whether fedbus cannot read the files at all, and so cannot compare versions."""
        return self.is_read_by_code and self.rows is None

    def remember(self) -> None:
        """Store the row hashes on disk, to compare later versions with them. Call this before a release leaves."""
        if self.rows:
            self.rows.remember()


class DataWatch:
    """The newest version of a site's data. Creating it reads them, and raises SiteProblemError if they are unusable.

    The site calls ``begin`` once, and then runs ``watch``. It calls ``look`` whenever ``usable`` must be up to date.
    A change clears ``usable`` at once. When the files have settled, they are read, and become usable or are held back.

    Args:
        folder: the site's own folder, with the records of earlier versions.
        summarise: reads the data, and returns their summary, or None if the site needs none.

    Attributes:
        usable: the version on which the site may answer. It is None while the data are being written or held back.
        changes: how often the files have changed and then settled.
    """

    def __init__(self, setup: SiteSetup, folder: Path, summarise: Callable[[SiteSetup], bytes | None]) -> None:
        self._setup = setup
        self._folder = folder
        self._summarise = summarise
        self._paths = [*filter(None, (setup.data, setup.held_out))]
        self._looking = asyncio.Lock()
        self._stamp = stamp_of(self._paths)
        self._changed_at: float | None = None
        """When the site saw the latest change, unless it has read the files since then."""
        self._unreadable = ""
        """Why the last reading failed, or an empty text."""
        self._reported_reason: str | None = None
        """The last reported reason to hold back. None makes the first report replace that of an earlier process."""
        self._ended_mid_line = self._ends_mid_line()
        """Whether the last readable version lacked a final line break. The lack is then no sign of a stalled writer."""
        self._version = self._read()
        self.usable: DataVersion | None = None
        self.changes = 0

    async def begin(self) -> None:
        """Look at the files for the first time. Wait a moment if somebody may still be writing them."""
        with contextlib.suppress(OSError):
            age_s = time.time() - max(path.stat().st_mtime for path in self._paths)
            # For old files, the duration is negative, and there is no wait.
            await asyncio.sleep(min(SETTLE_S, SETTLE_S - age_s))
        if self._version.is_opaque:
            log.info("only your code can read %s, so the site cannot hold back a small change", self._setup.data)
        await self.look()

    async def watch(self) -> None:
        """Look at the files again and again, until cancelled."""
        while True:
            listing_s = await self.look()
            await asyncio.sleep(max(LOOK_EVERY_S, listing_s / LOOKING_SHARE))

    async def look(self) -> float:
        """Bring ``usable`` up to date. Return the seconds that it took to list the files."""
        async with self._looking:
            began = time.monotonic()
            await self._notice_change()
            listing_s = time.monotonic() - began
            if self._has_settled():
                await self._read_again()
                self.changes += 1
            if self._changed_at is None:
                reason = self._reason_to_hold_back()
                self.usable = None if reason else self._version
                self._report(reason)
            return listing_s

    def _reason_to_hold_back(self) -> str:
        """Return why the files are unreadable or differ in too few rows from a released version, or else ""."""
        if self._unreadable:
            return self._unreadable
        rows = self._version.rows
        return rows.objection() if rows else ""

    async def _notice_change(self) -> None:
        """If the files have changed, clear ``usable`` and begin to wait until they settle."""
        # Do not watch files that only own code can read. That code may write caches there, which look like changes.
        if self._version.is_opaque:
            return
        stamp = await asyncio.to_thread(stamp_of, self._paths)
        if stamp == self._stamp:
            return
        if self._changed_at is None:
            log.info("the files of the data have changed; the site reads them when they are completely written")
        self._stamp = stamp
        self._changed_at = time.monotonic()
        self.usable = None

    def _has_settled(self) -> bool:
        """Return whether there is an unread change, after which the files have stayed the same for long enough."""
        if self._changed_at is None:
            return False
        is_cut_off = self._ends_mid_line() and not self._ended_mid_line
        settle_s = MID_LINE_SETTLE_S if is_cut_off else SETTLE_S
        return time.monotonic() - self._changed_at >= settle_s

    async def _read_again(self) -> None:
        """Read the changed files, or note why that fails. Then check that they have not changed during the reading."""
        try:
            self._version = await asyncio.to_thread(self._read, had_rows=self._version.rows is not None)
            self._ended_mid_line = self._ends_mid_line()
            self._unreadable = ""
        except Exception as error:
            # Half a file can make a reader fail in any way, and the site has to outlive that.
            why = error.message if isinstance(error, FedbusError) else repr(error)
            self._unreadable = f"it cannot read them: {why}. It goes on by itself once the files are complete and valid"
        self._changed_at = None
        await self._notice_change()

    def _read(self, *, had_rows: bool = False) -> DataVersion:
        """Read the present version. With ``had_rows``, the previous one was comparable, so this one has to be too."""
        summary = self._summarise(self._setup)
        if self._setup.budget:
            # The site has a budget of differential privacy, whose noise hides a small change. Holding the data back
            # would itself reveal that the change was small.
            return DataVersion(summary, rows=None)
        if summary is None and not self._setup.code:
            return DataVersion(summary=None, rows=None, needs_teacher=True)
        if summary is None and self._setup.data.is_dir():
            # Own code reads this folder, so fedbus cannot tell what its rows are.
            return DataVersion(summary=None, rows=None)
        # Imported here, because code that reads a folder needs no reader of files.
        from fedbus.sites.examples.released_data import RELEASED, compare_rows

        try:
            return DataVersion(summary, compare_rows(self._setup, self._folder))
        except Exception as error:
            # Own code may read a format that fedbus does not support, which is no error. But a WrongUsageError, as for
            # a damaged record of earlier versions, always is one.
            should_be_readable = summary is not None or had_rows
            if should_be_readable or isinstance(error, WrongUsageError):
                raise
            if isinstance(error, ModuleNotFoundError | SourceMissingError):
                # A site that has been comparing its rows must not lose that by moving to the small install.
                if is_site_install() and (self._folder / RELEASED).exists():
                    raise
                _warn_of_missing_reader(error)
            return DataVersion(summary=None, rows=None)

    def _report(self, reason: str) -> None:
        """Log why the data are held back, and store it for the site's operator. An empty reason means they are not."""
        if reason == self._reported_reason:
            return
        StudyBook(self._folder).note_held_back(reason)
        if reason:
            log.warning("the site holds back its data: %s", reason)
        elif self._reported_reason:
            log.info("the site no longer holds back its data")
        self._reported_reason = reason

    def _ends_mid_line(self) -> bool:
        """Return whether a text table lacks its final line break. In UTF-16, that break can end with a zero byte."""
        for path in self._paths:
            if path.suffix.lower() in _LINE_FORMATS:
                with contextlib.suppress(OSError), path.open("rb") as file:
                    file.seek(-1, os.SEEK_END)
                    if file.read(1) not in b"\r\n\0":
                        return True
        return False


def _warn_of_missing_reader(error: ModuleNotFoundError | SourceMissingError) -> None:
    """Say which install lets fedbus compare the rows of a file that own code reads."""
    command = error.hint if isinstance(error, SourceMissingError) else install_command("fedbus[tables]")
    log.warning(
        "fedbus lacks the packages to read your file. If you change a few of its rows, the site's answers before and "
        "after can reveal them. To have such a change held back: %s",
        command,
    )
