"""Simulate many runs with different settings and seeds, and compare their results.

An experiment is a sweep (``sweep_file``), a comparison of two methods (``comparison``) or a cross-validation
(``cross_validation``). Each resolves its runs (``experiment_run``), simulates those that have no recording yet
(``execution``), and reads their scores from the recordings (``scores``), for tables and figures. Open
``experiment_run`` first.

- Setting up: ``dimensions``, ``sweep_grid``, ``sides`` and ``central``.
- Simulating: ``runner``, ``local_runner``, ``cluster_runner`` and ``recordings``.
- Numbers: ``measures``, ``run_scores``, ``results``, ``fold_results`` and ``paired``.
- Output: ``results_text``, ``result_files``, ``figure`` and ``dashboard``.

The modules share these terms:

- A run's *digest* is a hash of all that decides its result. Runs with the same digest are simulated once.
- Here, a *method* is one combination of settings. Its runs differ only in their seeds or folds.
- A *sweep* varies some settings, its *dimensions*. It has an *entry* for each combination of their values, and an entry
  has a run for each seed. A *table* of settings is a section of its TOML file.
- The *sides* of a comparison are its methods A and B. Their runs with the same seed form a *pair*.
- A *fold* is a whole run that trains without one group of users, and is evaluated on that group's examples.
- A *central* run is a baseline that trains on the examples of all users in one place.
- Here, a *criterion* is any score that every round has, such as the loss, and its *curve* has its value for each round.
  A *measure* reduces a whole run to one number, such as its final accuracy.
- A *cost* is a measure that counts rounds, megabytes or seconds, possibly until a *target* score. It is infinite for a
  run that misses the target.
- A *panel* is one subplot of a figure.
"""
