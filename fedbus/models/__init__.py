"""Analyse runs: verify the event log, replay recordings, compare and export models, and write reports.

A run's events and objects are the input, whether they come from a bus or from a recording. Open ``saved_report.py``
first, which leads from the events to a report.

- Checks: ``replay/``, ``replay_evaluation.py`` and ``verify.py``. ``what_if.py`` aggregates recorded updates anew.
- Results: ``report/``, ``tables.py``, ``users.py`` and ``fit_tables.py``. ``paper/`` presents a study.
- Formats of tables: ``result_table.py``, ``text_tables.py`` and ``terminal_tables.py``.
- Models: ``run_model.py`` fetches one, ``model_export.py`` writes it, and ``model_comparison.py`` compares two.
  ``file_score.py`` scores an exported file, and ``prediction/`` applies it to new examples.
- Recordings: ``summary_recording.py``. Here, a *summary* is a recording without the updates.

An evaluation scores two models: the base model, and the *updated* one of its round. It refers to an object with its
*details*, which are the results by class of both. The *card* is the README.md of an exported model.
"""
