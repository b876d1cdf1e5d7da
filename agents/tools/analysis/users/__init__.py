"""Measure the accuracy for each user with the examples themselves, also of models that each user trained alone."""
