"""Spread a simulation over worker processes on this machine, once that pays. Open ``elastic.py`` first."""
