"""Fit a logistic regression with NVIDIA FLARE."""
