"""The commands that simulate and compare runs.

They parse options and print results. ``fedbus.simulation`` and ``fedbus.experiments`` do the work. Open
``simulate.py`` first for one run, and ``sweep.py`` for many.
"""
