"""Tables in memory: find out what their columns contain, describe them in a schema, and encode their rows.

Start with ``table.py``, which holds the cells as a reader gives them. The next steps are:

1. ``content.py`` parses each column, with ``notation.py`` and ``marks.py``.
2. ``label.py`` and ``columns.py`` choose the label and the inputs, which ``schema.py`` records.
3. ``single_cells.py`` reads each cell as the schema declares it, for datasets, predictions, sites and plans alike.
4. ``encode.py`` lays out each row as a vector, whose entries are the example's *values*. Their number is its *width*.

A *mark* is a text that stands for a missing value, such as NA or ?. A *series* is a large group of numbered columns
that describe one thing together, such as pixel0 to pixel783.
"""
