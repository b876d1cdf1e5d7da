"""The simulated devices of a run's users (``--devices``): how fast they are, and when they are available.

A fleet is drawn at random, or comes from a *trace*, a file with measurements of real devices. Open ``fleet.py`` first.
"""
