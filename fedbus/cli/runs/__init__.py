"""The commands that start, list, show and cancel runs. Open ``runs.py`` first, which starts runs and rounds."""
