"""Images: decode and resize them, write them into a dataset, and find duplicates."""
