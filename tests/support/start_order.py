"""Order the test files for several workers, so that the cores stay busy until the end.

The files of a folder are alike: those of brokers mostly wait, and those of browsers use both cores. So each folder's
files are spread evenly over the run.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path

from tests.division import TESTS, UNIT_FOLDERS

LATEST_LONG_START = 0.7
"""Files outside the ``UNIT_FOLDERS`` can take a minute. They start within this share of the run, so none ends alone."""
LONGEST_STEP = 0.02
"""The largest share of the run between two files of a folder. So the few long files of ``make test`` start at once."""


def start_positions(files: Iterable[Path]) -> dict[Path, float]:
    """Return for each file when it should start, from 0 for the beginning of the run to 1 for its end."""
    by_folder: defaultdict[Path, list[Path]] = defaultdict(list)
    for file in dict.fromkeys(files):
        top_folder = TESTS / file.relative_to(TESTS).parts[0]
        by_folder[top_folder].append(file)
    positions = {}
    for folder, its_files in by_folder.items():
        latest = 1.0 if folder in UNIT_FOLDERS else LATEST_LONG_START
        step = min(latest / len(its_files), LONGEST_STEP)
        for index, file in enumerate(its_files):
            positions[file] = index * step
    return positions
