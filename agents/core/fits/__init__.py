"""Fit models from sums, so that the result equals that of the pooled examples.

An *owner* is a site or a simulated user. In each round, every owner sends sums over its examples. The aggregator adds
them as integers, and solves for the next model. ``interface.py`` has all that the agents know about this.

The other modules fit tables. The first round describes the rows, and each further round is a step of Newton's method.
"""
