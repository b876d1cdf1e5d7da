"""The numbers that the help of ``fedbus site join`` shows. This module imports nothing, so that the help is fast."""

MAX_SITES = 500
"""Most sites of a run, and of a coordinator."""
MIN_COUNT = 10
"""Fewest examples behind a sum that leaves a site, unless it sets ``--min-count``."""
MAX_SHARED_MIN_COUNT = 10_000
"""Largest minimum for the total of a fit. Usual ones are 3 to 20."""
