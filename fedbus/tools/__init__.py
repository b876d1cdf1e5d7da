"""What people run: the command line, a local system, simulations, experiments, analysis and exports."""
