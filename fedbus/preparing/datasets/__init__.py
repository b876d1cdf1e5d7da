"""Prepare datasets from files as people have them. Open ``from_files.py`` first."""
