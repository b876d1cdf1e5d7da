"""The functions and classes that ``import fedbus`` offers. Programs use them by the names in ``fedbus.__all__``.

A run is live (``session.py``), simulated or recorded, and has the same view, tables and report in each case. Arguments
become the same request as the options of a command. Open ``session.py`` first.
"""
