"""The commands that prepare datasets, labels and training artifacts.

Open ``data.py`` first for ``fedbus data``, and ``artifacts.py`` for ``fedbus artifacts``.
"""
