"""Do a site's work in a fit: read its rows, apply its rules, send sums, and score the models.

A linear fit is exact or refused, and an additive fit merges rare values instead.

Open ``learner.py`` first. The rows go from ``reading.py`` through ``admission.py`` to ``contributor.py``.
"""
