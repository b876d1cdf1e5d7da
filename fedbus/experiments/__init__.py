"""Simulate many runs with different settings and seeds, and compare their results.

An experiment is one of the ``sweeps/``, one of the ``comparisons/`` of two methods, or a ``cross_validation``. Each
resolves its runs, simulates those that have no recording yet (``running/``), and reads their ``scores/`` from the
recordings, for tables and ``figures/``. Open ``experiment_run.py`` first.

- A run's *digest* is a hash of all that decides its result. Runs with the same digest are simulated once.
- Here, a *method* is one combination of settings. Its runs differ only in their seeds or folds.
- A *fold* is a whole run that trains without one group of users, and is evaluated on that group's examples.
- A *central* run is a baseline that trains on the examples of all users in one place.
"""
