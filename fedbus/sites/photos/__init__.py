"""A site in a run in which a teacher labels its photos. Open ``learner.py`` first, which joins the parts.

- The run: ``participant.py``, ``screen.py``.
- The photos: ``collection.py``, with ``one_pass.py``, ``run_encoder.py``, ``record.py``, ``sided_photos.py`` and
  ``sides.py``.
- Their records: ``turns.py`` shares them among runs, and ``deleted.py`` erases thumbnails.
- Before any run: ``unlabelled.py``, ``overview.py``.
- The operator's labels: ``review.py``, ``review_page.py``, ``own_labels.py``.
- What leaves: ``kept_groups.py``, with ``grouping.py``, ``group_record.py`` and ``sketches.py``, and ``scores.py``.

The modules that open no file also run in a browser, for ``../tab/``.
"""
