"""Describe a study's patients: the rows left after each criterion, the baseline table, and survival curves.

A *group* has the rows with one level of an entry's ``by``. A count is *small* if it is above 0 and below the minimum.
The analyses are in ``flow.py``, ``baseline.py`` and ``curves.py``. Open ``flow.py`` first.
"""
