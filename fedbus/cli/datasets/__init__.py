"""The commands that prepare datasets, labels and training artifacts.

``fedbus.preparing`` does most of the work. Open ``data.py`` first, and ``artifacts.py`` for ``fedbus artifacts``.
"""
