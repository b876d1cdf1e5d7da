"""Prepare datasets from files as people have them."""
