"""The paths for what a run has produced: files, photos, labels and audits. Open ``downloads.py`` first."""
