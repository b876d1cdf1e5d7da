"""Detect what a file or folder contains, and convert it into examples. `sources.py` is the entry point."""
