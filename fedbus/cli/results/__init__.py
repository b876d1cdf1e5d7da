"""The commands that report, export, record and replay a run.

They mostly print what ``fedbus.models`` computes. Open ``report.py`` first, whose summary also ends a
simulation.
"""
