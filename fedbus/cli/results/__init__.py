"""The commands that read a run from the bus or a recording, and report, export or replay it.

``fedbus.reports``, ``fedbus.models`` and ``fedbus.replays`` do the work. Open ``report.py`` first, whose summary also
ends a simulation.
"""
