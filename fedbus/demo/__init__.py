"""Carry out a whole run on one machine, from the request to the report."""
