"""Follow a run in the terminal."""
