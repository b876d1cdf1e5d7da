"""Prepare runs whose examples stay at sites. Open ``site_run.py`` first."""
