"""Measure the exported models of runs with own classes."""
