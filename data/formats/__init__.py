"""Readers of file formats. Each returns what a file contains, without choosing labels or inputs.

``table_files.py`` is the entry point for tables and arrays, and ``text_files.py`` for prose. The files come from other
people, so no reader runs code from a file, and the readers of complex binary formats run in a child process with limits
(``child_process.py``).

- Delimited text: ``delimited.py``, with ``dialects.py`` for the separator and ``layout.py`` for the header.
- Other tables: ``json_tables.py``, ``typed_tables.py``, ``arff.py`` and ``libsvm.py``. ``fixed/`` reads without
  guessing.
- SPSS, Stata and SAS: ``statistical/``.
- Arrays: ``arrays.py``, ``pickles.py`` and ``mnist.py``.
- Prose with speakers: ``chats.py`` and ``plays.py``.
- Whole sources: ``archives.py`` and ``part_names.py``.

A *value* is a cell that looks like a number or a date. A row's *width* is its number of cells, and a *record* is a JSON
object with the cells of one row. The argument ``source`` is the path of the file, for messages.
"""
