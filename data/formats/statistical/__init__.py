"""Read the data files of SPSS, Stata and SAS, through pyreadstat.

These files store a category as a *code*, such as 1, and name it with a *value label*, such as "Male". A *measurement*
is a column of amounts, of which a few may have labels too. A column's *display format* shows whether it has dates.

Variable labels and the order of codes are not used, and a range in a SAS catalog labels only its first value.
Transport files and those before Stata 14 name no encoding, so they are read as UTF-8 or CP1252, or with ``--encoding``.

Start with ``reading.py``.
"""
