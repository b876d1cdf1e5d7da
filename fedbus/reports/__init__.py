"""Report on a run: report.json, a report.html that works offline, tables, and metrics for experiment trackers.

Open ``saved_report.py`` first, which leads from a run's events to the files. ``content.py`` defines the ``RunReport``,
``build.py`` computes it from the view of the run, and ``text/`` words it for the terminal.

An evaluation scores two models: the base model, and the *updated* one of its round. It refers to an object with its
*details*, which are the results by class of both. A user's *own* examples are those that it trains on. The scores of
sites are *pooled* into one for each round. With visitors, a *pool* adds up their right predictions over several
consecutive rounds.
"""
