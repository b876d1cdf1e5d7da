"""Choose which codes for missing values a site names when it refuses a fit or an analysis for them."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.schemas.fits import MAX_REMARKED_CODES
from fedbus.data.person_counts import Persons
from fedbus.sites.learner import SiteRun, SiteSetup

_FLOAT32_ERROR = 1e-7


def named_codes(
    found: Sequence[float], declared: Sequence[float], values: Floats, persons: Persons, setup: SiteSetup, run: SiteRun
) -> tuple[float, ...]:
    """Return the ``found`` codes that enough persons have, together with the ``declared`` ones, or else none."""
    # With a shared minimum, the coordinator must not even learn which values are frequent here.
    if setup.shares_min_count_in(run.started.config):
        return ()
    frequent = [
        code for code in found if persons.count(np.isclose(values, code, _FLOAT32_ERROR, 0)) >= max(1, setup.min_count)
    ]
    return tuple(sorted({*frequent, *declared}))[:MAX_REMARKED_CODES] if frequent else ()
