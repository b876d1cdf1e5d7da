"""Read the data files of SPSS, Stata and SAS, through pyreadstat.

These files store a category as a *code*, such as 1, and name it with a *value label*, such as "Male". A *measurement*
is a column of amounts, of which a few may have labels too. A column's *display format* shows whether it has dates.

Start with `reading.py`.
"""
