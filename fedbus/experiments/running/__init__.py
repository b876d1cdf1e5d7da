"""Simulate an experiment's runs, here or on a cluster, and keep their recordings. Open ``execution.py`` first."""
