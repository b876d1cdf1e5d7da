"""The defaults for held-out examples. This module imports nothing, so that a site in a browser can use it."""

HELD_OUT_SHARE = 0.2
"""Share of the examples that is held out for a run if neither an option nor the source has examples for evaluation."""
MIN_USERS = 5
"""Fewest users of whom some are held out by default. With fewer, the choice of one user would decide the result."""
