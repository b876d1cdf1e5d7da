"""The labeller: gives each example a class, from a vision model, a file or the dataset's own labels."""
