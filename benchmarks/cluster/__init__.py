"""Measure experiments on a cluster whose machines are network namespaces."""
