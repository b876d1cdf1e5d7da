"""The commands that prepare datasets, labels and training artifacts."""
