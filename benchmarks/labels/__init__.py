"""Measure how well a model learns own classes from a labeller, and from a person's labels."""
