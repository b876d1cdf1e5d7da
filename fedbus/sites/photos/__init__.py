"""A site in a run in which a teacher labels its photos. Open ``learner.py`` first, which joins the parts.

``collection.py`` turns the folder into photos with features, and ``review.py`` adds the operator's labels. What leaves
comes from ``kept_groups.py`` and ``scores.py``. The modules that open no file also run in a browser, for ``../tab/``.
"""
