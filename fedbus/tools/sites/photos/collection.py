"""Turn a site's folder into photos with sides, labels, features and the teacher's answers."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.labels.caption_teacher import CaptionTeacher
from fedbus.agents.core.labels.teaching import Teaching
from fedbus.agents.core.schemas.photo_labels import Answer
from fedbus.tools.sites.learner import SiteRun, SiteSetup


@dataclass(frozen=True, eq=False)
class Photos:
    """The photos of one side, in the order of their ids. There may be none.

    Attributes:
        ids: their ``photo_id``s. At this site, a photo keeps its id in all runs, also under another file name.
        files: their paths below ``folder``.
        labels: the classes that a person has given by folders or in a table, by the index of the photo.
        features: the encoder's output, [photos, width].
        answers: those of the teacher.
    """

    folder: Path
    ids: tuple[str, ...]
    files: tuple[str, ...]
    labels: Mapping[int, int]
    features: NDArray[np.float32]
    answers: tuple[Answer, ...]
    classes: tuple[str, ...]

    def __len__(self) -> int:
        return len(self.ids)

    @cached_property
    def teaching(self) -> Teaching:
        """The teacher's answers as arrays."""
        return Teaching.of(self.answers, len(self.classes))


@dataclass(frozen=True, eq=False)
class Collection:
    """A site's photos at one moment. A photo keeps its side for ever.

    Attributes:
        held_out: photos that are never trained on. Those without a label are test photos, which the owner may label.
        teacher: the run's teacher. Its classes may have another order than the run's, which all indices here follow.
        thumbnail: returns the JPEG of the photo with an id. Any thread may call it.
    """

    training: Photos
    held_out: Photos
    teacher: CaptionTeacher
    thumbnail: Callable[[str], bytes]


class Collector:
    """Reads a site's photos for one run. Creating it reads no photo."""

    def __init__(self, setup: SiteSetup, run: SiteRun) -> None:
        self._setup = setup
        self._run = run

    def collect(self, check: Callable[[], None] | None = None) -> Collection:
        """Return the photos that the site has now, and pass the new ones through the encoder.

        If no file has changed, this returns the same object again. ``check`` is called beside that of the run.

        Raises:
            SiteProblemError: the site's data are no photos, or cannot be read.
        """
        raise NotImplementedError
