"""Compute the likelihoods of rows and their derivatives, for single fits and for plans alike.

Open ``derivatives.py`` first. ``row_terms.py`` is for independent rows, and ``risk_sets.py`` for Cox's model.
"""
