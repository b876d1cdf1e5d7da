"""The one way from a request to a run, for commands, Python, run files and the dashboard."""
