"""The commands that report, export, record and replay a run."""
