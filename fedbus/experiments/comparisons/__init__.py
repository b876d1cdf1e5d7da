"""Measure the difference between two methods: ``fedbus compare``. Open ``comparison.py`` first.

The *sides* of a comparison are its methods A and B. Their runs with the same seed form a *pair*.
"""
