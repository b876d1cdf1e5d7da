"""Download and convert the labeller's model while the demo builds the trained one, which leaves a core idle."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.labeller.known_models import traits_of


@contextmanager
def preparing_labeller(labelling: LabellingSpec) -> Iterator[None]:
    """Fill the cache for the labeller's model during the block, if that model has to be converted.

    A process does this, because the build holds Python's global lock. If it fails or is late, the labeller does the
    work itself, and reports any error. The labeller also converts again if the cached file is outdated.
    """
    conversion = traits_of(labelling.model).conversion
    if conversion is None or conversion.is_cached():
        yield
        return
    command = [sys.executable, "-P", "-m", conversion.module]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            yield
        finally:
            process.kill()
