"""Let a person correct the labels that a labeller has given to photos.

Each folder of photos has one *label list*, which outlasts its runs: a CSV file that the person may edit, and beside it
an SQLite file. That one is the record. It has every correction ever made, small copies of the photos, and the
labeller's answers in the latest run. The CSV file is written from it, after the person's edits have been taken in.

A *correction* is a class that the person has given a photo, even if the labeller gave the same. Texts for people
call that case a *confirmation*, and say "your labels" for both. A correction belongs to the photo's pixels, and not to
its file name. Open ``label_list.py`` first.

``from_run.py`` fills a list, and ``corrections.py`` reads it for the next run. A site does both in
``sites/photos/review.py``. Only its list has *test photos*, whose labels measure accuracy and are never trained on.
``advice.py``, ``listing.py`` and ``messages.py`` also run in the tab of a site.
"""
