"""A site, which trains and evaluates on data that it keeps: ``fedbus site join``.

In this package, the *operator* is the person who runs that command. The site does not trust the coordinator: it checks
each request, and logs each message before it leaves.

Open ``followed_run.py`` first, which takes the site through one run. There, a ``Participant`` decides which results
leave, and a ``SiteLearner`` computes them. Slow work gets a function ``check``, which raises an error once the result
is no longer needed. A function ``note`` takes sentences for the site's own log.

A *request* asks the operator to send the summary or to join a run, and the *book* stores requests and decisions. A
value or class is *rare* if fewer than ``--min-count`` persons have it, and any other class is *full*. An *invalid
value* is a cell that does not fit the run's schema. The *split* puts each example on one of two *sides*, training or
held-out. The site *holds back* changed data that it cannot use, and sends nothing about them.

Three things can interrupt a run. After a *problem*, such as data that do not fit, the site reports its kind and stays
out of the run. A *pause* means that the approval has ended or the data have changed. A *rewind* means that the
coordinator was restored from a backup, and has lost events.

A *release* is anything that the site computes from its data and sends. With Gaussian noise, its *cost* is
1 / (noise multiplier)². Unlike values of ε, costs add up.

The files by subject:

- The process: ``service.py``, ``connection.py``, ``site_client.py``, ``run_roster.py``, ``run_feed.py``,
  ``run_worker.py``, ``problems.py``.
- Approvals: ``study_request.py``, ``request_lines.py``, ``study_book.py``, ``consent.py``, ``task_checks.py``,
  ``protections.py``, ``audit.py``.
- The site's folder: ``folder.py``, ``migration.py``.
- The summary: ``summaries.py``, ``summary_offer.py``, ``common_schema.py``.
- Examples: ``site_data.py``, ``encoder.py``, ``read_table.py``, ``min_count.py``, ``split_history.py``.
- Changed data: ``data_watch.py``, ``released_data.py``, ``released_subsets.py``.
- Computing: ``participant.py``, ``learner.py``, ``opening.py``, the three ``*_learner.py``, ``fits/`` and ``studies/``.
- Results: ``run_end.py``, ``export.py``, ``score_lines.py``, and ``model_folder.py`` for a run that stays open.
- Photos that a teacher labels: ``photo_follower.py`` and ``photos/``. The same in a browser: ``tab/``.
- Noise: ``budget.py`` and ``private/``.
- Simulated sites: ``rehearsal.py``.
"""
