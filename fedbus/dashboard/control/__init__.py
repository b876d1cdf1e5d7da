"""The paths that change something: they start and end runs, take data, and invite people. Open ``runs.py`` first."""
