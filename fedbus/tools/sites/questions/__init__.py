"""Find the cells of a site's column that allow two readings, before a plan or a fit relies on the usual one.

The checks compare rows, but only to refuse a column. How a cell is read never depends on them.

Open ``asking.py`` first. ``docs/sites/site_data.md`` lists each guess of the reader, and why the others are harmless.
"""
