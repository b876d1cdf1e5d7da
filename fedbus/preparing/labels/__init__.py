"""Give the photos of a new run their sides and their labels."""
