"""Regressions and analysis plans, which runs compute from sums over the rows of their users."""
