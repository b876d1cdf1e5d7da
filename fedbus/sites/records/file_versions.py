"""Tell one version of a site's files from another, and keep what was parsed from the newest."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Hashable, Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from fedbus.bus.process.folder_listing import TangledLinksError, walk
from fedbus.sites.records.audit import SENT_LOG

if TYPE_CHECKING:
    from fedbus.data.sites.source import SiteSource

_LOGS = (SENT_LOG, ".log", "nohup.out")


@dataclass
class ParsedTables:
    """The tables that a site has read last. The summary, the comparison of versions and all runs share them.

    Attributes:
        key: the files' stamp, and the options with which they were read.
        lock: held while the files are read, so that a second run waits for the result.
    """

    key: Hashable = None
    source: SiteSource | None = None
    lock: threading.Lock = field(default_factory=threading.Lock)


def stamp_of(paths: Iterable[Path]) -> int:
    """Return a number that changes whenever a file is written, replaced, added or removed."""
    facts = set()
    for file in (file for path in paths for file in _files(path)):
        with contextlib.suppress(OSError):
            status = file.stat()
            facts.add((file, status.st_size, status.st_mtime_ns, status.st_ctime_ns))
    return hash(frozenset(facts))


def _files(path: Path) -> Iterator[Path]:
    """Yield a file, or those of a folder. The site's own records may lie among them, and do not count."""
    if not path.is_dir():
        yield path
        return
    # Reading the data reports such links, and their stamp still changes when they are removed.
    with contextlib.suppress(TangledLinksError):
        yield from (listed.path for listed in walk(path, skips=_is_not_data) if not listed.problem)


def _is_not_data(path: Path) -> bool:
    return path.name.startswith(".") or (path.name.endswith(_LOGS) and not path.is_dir())
