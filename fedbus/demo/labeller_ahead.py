"""Label photos while the demo builds the trained model and starts, which leaves cores idle for up to a minute.

A second process does this, because the build holds Python's global lock. It only fills caches. If it fails or is
late, the run's labeller does the work, and reports any error.
"""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import Iterator
from contextlib import AbstractContextManager, suppress
from itertools import batched
from pathlib import Path
from subprocess import Popen

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.labeller.providers import model_labeller
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.agents.runtime.machine import available_cores
from fedbus.artifacts.model_input import ModelInput, read_model_input
from fedbus.bus.schemas.values import Frozen
from fedbus.data.errors import ImageFileError
from fedbus.data.file_access import files_below
from fedbus.data.formats.part_names import TEST
from fedbus.data.image_format import Resizing
from fedbus.data.image_processors import FILE_NAME
from fedbus.data.images.decoding import read_image
from fedbus.data.images.recognising import image_suffixes
from fedbus.system.side_programs import unwatched_side_program


class LabellingAhead(Frozen):
    """The work of the second process. Without ``classes``, those of the trained ``model`` apply.

    Without ``photos``, it only starts the labeller, which embeds the names of the classes.
    """

    photos: Path | None
    model: str
    labelling: LabellingSpec
    classes: tuple[str, ...]
    descriptions: dict[str, str]


def labelling_ahead(job: LabellingAhead) -> AbstractContextManager[Popen[bytes]]:
    """Run the second process until the block ends."""
    # Otherwise, the idle threads of torch in the build would spin, and take the time of that process.
    os.environ.setdefault("OMP_WAIT_POLICY", "PASSIVE")
    return unwatched_side_program(__name__, job.model_dump_json())


async def _label(job: LabellingAhead) -> None:
    classes = job.classes or _input_of(job.model).classes
    images = _images(job.photos, _input_of(job.model)) if job.photos else iter(())
    idle_cores = max(1, available_cores() - 1)
    async with model_labeller(classes, job.labelling, LabellerSettings(), descriptions=job.descriptions) as labeller:
        for group in batched(images, idle_cores, strict=False):
            await labeller.raw_labels(group)


def _input_of(model: str) -> ModelInput:
    # Imported here, because it needs the extra "export".
    from fedbus.artifacts.sources.hub import fetch_file

    fetch_file(model, FILE_NAME)
    config = fetch_file(model, "config.json")
    assert config is not None
    return read_model_input(config.parent)


def _images(folder: Path, expected: ModelInput) -> Iterator[NDArray[np.uint8]]:
    """Yield the photos with the pixels that the datasets will have, by which the cache finds their labels."""
    # The demo itself labels the held-out photos, so they come last.
    paths = (file.path for file in files_below(folder))
    for path in sorted(paths, key=lambda path: (path.is_relative_to(folder / TEST), path)):
        if path.suffix.lower() in image_suffixes() and path.is_file():
            with suppress(ImageFileError):
                yield read_image(path, expected.image, Resizing())


if __name__ == "__main__":
    asyncio.run(_label(LabellingAhead.model_validate_json(sys.stdin.buffer.read())))
