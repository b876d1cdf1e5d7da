"""Simulate many runs with different settings and seeds, and compare their results.

An experiment is a sweep (``sweep_file``), a comparison of two methods (``comparison``) or a cross-validation
(``cross_validation``). Each plans its runs (``planned_run``), simulates those that have no recording yet
(``execution``), and reads their scores from the recordings (``scores``), for tables and figures.
"""
