"""Present the result of a study as a paper: one page of HTML without scripts, with CSV and SVG files beside it.

Reports, the dashboard and notebooks all show this page. Sites write it too, so it needs no plotting library.

A *block* is a table or a figure of the page. Open ``document.py`` first, which puts the blocks in order.
``descriptions.py``, ``models.py``, ``comparisons.py`` and ``appendix.py`` make them. ``data_tables.py`` has the same
results at full precision, and ``fedbus.reports.paper_files`` makes the files.
"""
