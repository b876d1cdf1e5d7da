"""A site in a run in which a teacher labels its photos. Open ``learner.py`` first, which joins the parts.

- The run: ``participant.py``, ``screen.py``.
- The photos: ``collection.py``, with ``one_pass.py``, ``run_encoder.py``, ``sides.py`` and ``record.py``.
- Their records: ``turns.py`` shares them among runs, and ``deleted.py`` erases thumbnails.
- Before any run: ``unlabelled.py``, ``overview.py``.
- The operator's labels: ``review.py``, ``review_page.py``.
- What leaves: ``kept_groups.py``, with ``grouping.py`` and ``sketches.py``, and ``scores.py``.
"""
