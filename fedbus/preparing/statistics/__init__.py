"""Prepare fits and studies."""
