"""Do a site's work for a plan: word it for the operator, read the rows, judge each analysis, and send sums.

An *obstacle* keeps the site from answering one analysis. The operator's ``--small-cells`` lifts those that protect few
persons: small cells, close sets of rows, and guessed words. A word is *guessed* if the plan lists it, fewer than
``--min-count`` persons of the site have it, or none, and its column has rare words.

Open ``learner.py`` first. The rows go from ``reading.py`` through ``admission.py``, and ``screen.py`` is the request.
"""
