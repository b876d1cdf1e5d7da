"""Analyse runs: verify the event log, replay recordings, compare and export models, and write reports."""
