"""Read the request for a run, and resolve its settings into a complete config."""
