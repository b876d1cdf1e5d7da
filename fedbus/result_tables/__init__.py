"""Write tables of results for files, notebooks and terminals. This package knows nothing of runs.

Open ``typed.py`` first. Its ``ResultTable`` keeps values at full precision, for data frames and CSV. A ``TextTable``
has cells that are formatted already, for Markdown, LaTeX and HTML.
"""
