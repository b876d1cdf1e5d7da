"""Download and convert the labeller's model while the demo builds the trained one, which leaves a core idle."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

from fedbus.agents.core.schemas.run_config import CONVNEXT, LabellingSpec


@contextmanager
def preparing_labeller(labelling: LabellingSpec) -> Iterator[None]:
    """Fill the cache for the labeller's model during the block, if that model has to be converted.

    A process does this, because the build holds Python's global lock. If it fails or is late, the labeller does the
    work itself, and reports any error.
    """
    if labelling.model != CONVNEXT:
        yield
        return
    command = [sys.executable, "-P", "-m", "fedbus.agents.labeller.convnext"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            yield
        finally:
            process.kill()
