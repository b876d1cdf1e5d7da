"""Read a run's datasets, and check them against its model and each other. Open ``run_data.py`` first."""
