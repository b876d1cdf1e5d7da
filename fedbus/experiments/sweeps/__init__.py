"""Vary some settings over a grid, and tabulate the results: ``fedbus sweep``. Open ``sweep_file.py`` first.

These settings are the sweep's *dimensions*. It has an *entry* for each combination of their values, and an entry has a
run for each seed. A *table* of settings is a section of its TOML file.
"""
