"""Use a run's trained model: export it, compare it, and predict with it."""
