"""Simulate many runs with different settings and seeds, and compare their results."""
