"""Fit pooled rows with statsmodels and lifelines."""
