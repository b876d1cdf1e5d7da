"""Keep a site's groups of photos in its folder, so that all rounds and runs send the same means.

``grouping.py`` has the rules. The record is replaced as a whole, and is on the disk before any sums are computed. The
audit trail then notes how many photos it has, which later shows whether the record is lost or an old backup.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

import numpy as np
from numpy.typing import NDArray
from PIL import Image

from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.bus.process.files import replacing
from fedbus.bus.process.systems import sync_folder
from fedbus.class_sums.groups import Group
from fedbus.data.person_counts import EACH_ROW, Persons
from fedbus.data.wording import number_of
from fedbus.sites.learner import SiteProblemError, SiteRun
from fedbus.sites.photos.group_record import DAMAGED, encoder_name, load_groups, save_groups
from fedbus.sites.photos.grouping import Grouping, KeptGroup, PresentPhotos, grouping_of
from fedbus.sites.photos.sketches import SKETCH_SIDE, Sketches
from fedbus.sites.photos.turns import in_turn
from fedbus.sites.records.audit import last_note, write_note

GROUPS_FILE = "groups.npz"
_LOST_HINT = (
    "restore the latest one from a backup. A new folder for the site (--out) forms other groups, and the "
    "coordinator may then find single photos by comparing the sums"
)
_ONE_RUN = threading.Lock()
"""Runs are threads of one process. The lock of the site's folder keeps other processes out."""
log = logging.getLogger(__name__)


def kept_groups(
    run: SiteRun,
    ids: Sequence[str],
    features: NDArray[np.floating],
    weights: NDArray[np.floating],
    min_count: int,
    picture_of: Callable[[int], Image.Image],
    persons: Persons = EACH_ROW,
) -> list[Group]:
    """Return the groups whose sums may leave, after storing them. Log how many photos are in none.

    Args:
        ids: the ids of the site's present training photos, to which all indices refer.
        features: [photos, width], from the run's encoder.
        weights: how much each photo counts in each class, [photos, classes].
        picture_of: returns the photo with an index, in any size. Copies are recognised by it.

    Raises:
        SiteProblemError: the record of the earlier groups is lost or damaged, or the features are not finite.
        LaterFormatError: a later version has written it.
    """
    if not np.isfinite(features).all():
        raise SiteProblemError("failed", "the encoder gives values that are not finite", hint="tell the coordinator")
    assert isinstance(run.manifest, ArtifactManifest)
    encoder = encoder_name(run.manifest, features.shape[1])
    photos = PresentPhotos(ids, encoder, features, weights, lambda index: sketch_of(picture_of(index)), persons)
    folder = run.site_folder or run.folder
    path = folder / GROUPS_FILE
    with in_turn(_ONE_RUN, run.check):
        kept = read_groups(path)
        note = last_note(folder, "grouped")
        noted = note["record"]["photos"] if note else 0
        if _count(kept) < noted:
            state = f"has only {_count(kept):,}" if kept else "is missing"
            message = f"this site has put {noted:,} photos into groups, but their record {path.absolute()} {state}"
            raise SiteProblemError("failed", message, hint=_LOST_HINT)
        grouping = grouping_of(kept, photos, min_count, run.check)
        if grouping.kept != kept:
            write_groups(path, grouping.kept)
        # This also adds the note if an earlier process was killed before writing it.
        if (count := _count(grouping.kept)) > noted:
            line = f"{number_of(count, 'photos')} in {number_of(len(grouping.kept), 'groups')} so far"
            write_note(folder, "grouped", study=run.started.run, lines=[line], record={"photos": count})
    for sentence in _sentences(grouping, photos, min_count):
        log.info("%s: %s", run.started.run, sentence)
    return grouping.sent


def sketch_of(picture: Image.Image) -> Sketches:
    """Return the sketch of a photo: its few grey pixels, row by row."""
    return np.array(picture.convert("L").resize((SKETCH_SIDE, SKETCH_SIDE), Image.Resampling.BILINEAR)).ravel()


def _count(groups: Sequence[KeptGroup]) -> int:
    return sum(len(group.sketches) for group in groups)


def _sentences(grouping: Grouping, photos: PresentPhotos, min_count: int) -> Iterator[str]:
    sent = sum(len(group.photos) for group in grouping.sent)
    if min_count == 1:
        yield f"the sums are those of {number_of(sent, 'single photos')}, because --min-count 1 forms no groups"
        return
    if sent:
        yield f"has {number_of(sent, 'photos')} in {number_of(len(grouping.sent), 'groups')}"
    if grouping.copies:
        yield f"copies or near copies of another photo, which fill no group: {grouping.copies:,}"
    if grouping.waiting:
        members = "persons" if photos.persons.recur else "different new photos"
        yield f"photos that wait until {min_count} {members} can form a group (--min-count): {grouping.waiting:,}"
    if left_out := len(photos.ids) - sent - grouping.waiting:
        yield f"photos that are left out, because their groups have lost photos or are below --min-count: {left_out:,}"


def read_groups(path: Path) -> list[KeptGroup]:
    """Return the stored groups, or none if there is no file. Raise SiteProblemError if it is damaged."""
    try:
        with path.open("rb") as file:
            return load_groups(file, path)
    except FileNotFoundError:
        return []
    except DAMAGED as error:
        message = f"cannot read the record of this site's groups, {path.absolute()}"
        raise SiteProblemError("failed", message, hint=_LOST_HINT) from error


def write_groups(path: Path, groups: Sequence[KeptGroup]) -> None:
    """Replace the stored groups."""
    with replacing(path, mode=0o600) as file:
        save_groups(file, groups)
    sync_folder(path.parent)
