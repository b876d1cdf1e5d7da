"""Compute regressions and analysis plans from sums over the rows of a run's users.

A *fit* is a single linear or additive model (``fits/``). A *study* computes all analyses of a plan: ``plans/`` reads
the analyst's file, ``studies/`` computes it, and ``paper/`` presents the result.

Open ``run_kinds.py`` first, which attaches this package to the agents. ``fit_sum.py`` passes the total of each round to
the solver of a fit or a study.

The rest of their code lies in two packages: ``fedbus.preparing.statistics`` checks and prepares a run before it starts,
and ``fedbus.sites.statistics`` reads a site's rows, applies its rules, and sends its sums.
"""
