"""Start, configure and cancel runs, for the command line, the dashboard and Python programs."""
