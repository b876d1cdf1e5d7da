"""The commands that simulate and compare runs."""
