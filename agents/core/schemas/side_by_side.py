"""The scores of a run in which a teacher labels the sites' photos: three models on the same photos and labels.

The labels change from round to round, so only the three counts of one record can be compared with each other.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Literal, Self, get_args

from pydantic import Field, model_validator

from fedbus.agents.core.schemas.results import LARGEST_COUNT, Count
from fedbus.agents.core.schemas.site_limits import MAX_SITES
from fedbus.bus.schemas.values import Frozen, Name

PhotoMeasure = Literal["accuracy", "agreement"]
PHOTO_MEASURES: tuple[PhotoMeasure, ...] = get_args(PhotoMeasure)
"""Displays list them in this order."""
MOST_SCORED_PHOTOS = LARGEST_COUNT // MAX_SITES
"""Most photos in the scores of one site, so that the sum of all sites is a valid count."""


class SideBySide(Frozen):
    """How many of the same photos three models assign to the class of their label."""

    measure: PhotoMeasure = Field(
        description="accuracy: true labels of random photos that nobody trains on; agreement: the site's present "
        "labels and guesses of its training photos"
    )
    photos: Count = Field(ge=1, description="number of the photos")
    teacher: Count = Field(description="those whose label is the teacher's best class")
    own: Count = Field(description="those whose label the site's own model predicts, which has learnt from it alone")
    shared: Count = Field(description="those whose label the round's model predicts")

    @model_validator(mode="after")
    def _adds_up(self) -> Self:
        if max(self.teacher, self.own, self.shared) > self.photos:
            raise ValueError("a model has more hits than there are photos")
        return self


class PooledSideBySide(SideBySide):
    """The sums of all sites with the same measure. Each site's own model counts on that site's photos."""

    users: tuple[Name, ...] = Field(min_length=1, max_length=MAX_SITES, description="these sites")


def pooled_side_by_side(by_site: Mapping[str, SideBySide]) -> tuple[PooledSideBySide, ...]:
    """Add up the sites' counts for each measure that any of them has."""
    pools = []
    for measure in PHOTO_MEASURES:
        same = {site: counts for site, counts in by_site.items() if counts.measure == measure}
        if same:
            pool = PooledSideBySide(
                measure=measure,
                photos=sum(counts.photos for counts in same.values()),
                teacher=sum(counts.teacher for counts in same.values()),
                own=sum(counts.own for counts in same.values()),
                shared=sum(counts.shared for counts in same.values()),
                users=tuple(sorted(same)),
            )
            pools.append(pool)
    return tuple(pools)
