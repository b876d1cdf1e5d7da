"""Measure the models from sums beside statsmodels, lifelines and NVIDIA FLARE."""
