"""Build the model of a new run, and choose how its head learns. Open ``pretrained.py`` first."""
