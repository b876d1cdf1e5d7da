"""Keep a site's label list, in which its operator labels photos. ``review_page.py`` serves its page.

The list outlasts runs, and nothing in it leaves the site. All methods block, and any thread may call them.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from fedbus.agents.core.schemas.photo_labels import Answer
from fedbus.data.wording import Note


class TrainingPhoto(NamedTuple):
    """A photo that the site trains on.

    Attributes:
        file: its path below the folder of photos, with slashes.
        id: the ``photo_id`` of its pixels.
        folder_label: the class that its folder or a table of labels gives it.
        answer: the teacher's, with the embedding.
    """

    file: str
    id: str
    folder_label: int | None
    answer: Answer


class UnlabelledTestPhoto(NamedTuple):
    """A random photo that the site never trains on. The operator may label it, and sees no guess."""

    file: str
    id: str


class OwnLabels(NamedTuple):
    """The classes that the operator has given in the review, by the photo's id. They replace those of folders."""

    training: dict[str, int]
    tests: dict[str, int]


class SiteReview:
    """The label list in a site's folder. It has no state in memory, so anybody may create one."""

    def __init__(self, site_folder: Path) -> None:
        self._folder = site_folder

    def with_thumbnails(self) -> set[str]:
        """Return the ids of the photos that have a thumbnail."""
        return set()

    def add_thumbnails(self, jpegs: Mapping[str, bytes]) -> None:
        """Store results of ``thumbnail_of`` by id. Each photo needs one before it is listed."""

    def list_photos(
        self,
        run: str,
        classes: Sequence[str],
        originals: Path,
        training: Sequence[TrainingPhoto],
        tests: Sequence[UnlabelledTestPhoto],
        note: Note,
    ) -> None:
        """Let the page and the CSV file show these photos, unless they show a later run that is still open.

        Call it before each ``labels``. That is quick if nothing has changed.

        Args:
            originals: the folder of the photos.
            tests: in their random order.
        """

    def labels(self, classes: Sequence[str], note: Note) -> OwnLabels:
        """Return the present labels for a run with these classes. They may include photos that the site lacks now.

        Edits of the CSV file are taken in first. A mistake in it is only noted, and so are labels of other classes.
        """
        return OwnLabels({}, {})
