"""Read tables in a format that was fixed beforehand, so that no row influences how another is read.

The other readers guess from the rows, and refuse a file for one bad row. Either would let a single row show through the
noise of differential privacy. Here ``finding.py`` guesses once, and returns a ``TableFormat``. With it, ``reading.py``
decides about each row by that row alone: it is read, or left out. Only a file that is damaged as a whole is an error.

Start with ``table_format.py``.
"""
