"""Measure what visitors teach a model: in real tabs, and in many rounds without a broker."""
