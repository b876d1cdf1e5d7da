"""Strategies turn the accepted updates of a round into the next model. Each class is found by its ``NAME``."""
