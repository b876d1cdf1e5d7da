"""Find the cells of a column that allow two readings, before a plan, a fit or a network relies on the usual one.

The checks compare rows, but only to write a schema or to refuse a column. Under a schema, how a cell is read never
depends on them.

Open ``asking.py`` first. ``docs/sites/site_data.md`` lists each guess of the reader, and why the others are harmless.
"""
