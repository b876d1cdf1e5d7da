"""Find the cells of a column that allow two readings, before a plan, a fit or a network relies on the usual one.

The checks compare rows, but only to write a schema or to refuse a column. Under a schema, how a cell is read never
depends on them.

Other guesses of the reader lose nothing, and raise no question: blanks, a final full stop, the kind of dash and the
form of accents do not count, and a 32-bit 5.6999998 is the 5.7 that was typed.

Open ``asking.py`` first.
"""
