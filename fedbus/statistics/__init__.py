"""Compute regressions and analysis plans from sums over the rows of a run's users.

Start with ``run_kinds``, which attaches this package to the kernel. ``fit_sum`` passes the total of each round to a
solver: ``fits`` has that of a single linear or additive model, and ``studies`` that of an analysis plan.
"""
