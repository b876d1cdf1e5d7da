"""Simulate a whole run in one process, with the rules of the agents and without a broker."""
