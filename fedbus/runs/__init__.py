"""Read and steer the runs that have started."""
