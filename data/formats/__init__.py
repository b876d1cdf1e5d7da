"""Readers of file formats. Each returns what a file contains, without choosing labels or inputs.

`table_files.py` is the entry point for tables and arrays, and `text_files.py` for prose. Their main caller is
`fedbus.data.preparing`. The files come from other people, so no reader runs code from a file, and the readers of
complex binary formats run in a child process with limits (`child_process.py`).
"""
