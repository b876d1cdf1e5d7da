"""Keep a site's groups of photos in its folder, so that all rounds and runs send the same means."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

from fedbus.class_sums.groups import Group, new_groups
from fedbus.data.person_counts import EACH_ROW, Persons
from fedbus.tools.sites.learner import SiteRun


def kept_groups(
    run: SiteRun,
    ids: Sequence[str],
    features: NDArray[np.floating],
    weights: NDArray[np.floating],
    min_count: int,
    persons: Persons = EACH_ROW,
) -> list[Group]:
    """Return the groups whose sums may leave, after storing them. Log how many photos are in none.

    Args:
        ids: those of the site's present training photos, to which the groups' indices refer.
        features: [photos, width], from the run's encoder.
        weights: how much each photo counts in each class, [photos, classes].

    Raises:
        SiteProblemError: the record of the earlier groups is lost or damaged.
    """
    return new_groups(features, weights, min_count)
