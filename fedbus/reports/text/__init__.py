"""Format the parts of a report for the terminal: ``…_in_words`` returns sentences, and ``…_table`` a table.

Open ``results.py`` first. The result of a run with a labeller is in ``agreement.py``.
"""
