"""Carry out simulations on the workers of a Dask cluster."""
