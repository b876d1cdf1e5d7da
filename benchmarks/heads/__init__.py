"""Benchmarks of heads that are solved from class sums."""
