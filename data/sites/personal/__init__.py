"""Recognise persons' names, phone numbers and addresses, which a site withholds as it withholds ids.

Begin with ``columns.py``, which weighs a column's cells and its header. ``names.py`` and ``contacts.py`` judge single
cells.
"""
