"""The commands that start, list, show and cancel runs. Open ``run_start.py`` first, which also starts rounds."""
