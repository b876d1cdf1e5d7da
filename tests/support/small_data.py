"""Sources for runs that evaluate on 100 images. Scoring all 2,000 shipped ones takes longer than a small run."""

from __future__ import annotations

import atexit
import shutil
import tempfile
from functools import cache
from pathlib import Path

from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS, DEFAULT_HELD_OUT_DATA
from fedbus.data.dataset import load_dataset, write_dataset
from fedbus.requests.sources import RunSources

EVERY = 20
"""Keep every 20th of the 2,000 shipped held-out images."""


@cache
def few_held_out() -> Path:
    """Return a folder with some of the shipped held-out images. It is removed when the tests end."""
    folder = Path(tempfile.mkdtemp(prefix="held-out-"))
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    whole = load_dataset(DEFAULT_HELD_OUT_DATA)
    write_dataset(folder, whole.manifest, whole.manifest.entries[::EVERY], whole.images[::EVERY])
    return folder


def sources(artifacts: Path = DEFAULT_ARTIFACTS) -> RunSources:
    """Return the sources of a run with the shipped users and few held-out images."""
    return RunSources(artifacts, held_out=few_held_out())
