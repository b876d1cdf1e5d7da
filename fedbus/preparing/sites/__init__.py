"""Prepare runs whose examples stay at sites."""
