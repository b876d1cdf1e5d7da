"""Report on a run: report.json, a report.html that works offline, and a short table for the terminal.

Open ``content.py`` first, which defines the ``RunReport``. ``build_report`` computes it from the view of a run, and
``write.py`` writes both files. The functions named ``…_in_words`` and ``…_table`` format parts of the report as
sentences and tables for the terminal, in ``text.py`` and the files named ``…_text.py``.

A user's *own* examples are those that it trains on. The scores of sites are *pooled* into one for each round. With
visitors, a *pool* adds up their right predictions over several consecutive rounds.
"""
