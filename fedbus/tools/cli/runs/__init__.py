"""The commands that start, list, show and cancel runs."""
