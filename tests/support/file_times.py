"""Print the test files that took longest. With ``pytest -v``, print the time of every file."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

import pytest

SHOWN = 15
MIN_TOTAL_S = 30
"""A shorter run gets no list, unless it is verbose."""


def print_file_times(terminal: pytest.TerminalReporter, reports: Iterable[pytest.TestReport]) -> None:
    """Print the sum of each file's tests and fixtures. Workers share the cores, so the sums exceed the run's time."""
    seconds: Counter[str] = Counter()
    for report in reports:
        seconds[report.nodeid.partition("::")[0]] += report.duration
    is_verbose = terminal.config.get_verbosity() > 0
    if seconds.total() < MIN_TOTAL_S and not is_verbose:
        return
    terminal.section(f"slowest files, of {seconds.total():.0f} s in all workers")
    for file, time in seconds.most_common(None if is_verbose else SHOWN):
        terminal.write_line(f"{time:7.1f} s  {file}")
