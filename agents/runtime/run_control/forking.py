"""Prepare a fork (``fedbus fork``): a run that continues an earlier one from one of its rounds."""

from fedbus.agents.runtime.run_control.from_run import Fork, fork_of, put_fork_sources

__all__ = ["Fork", "fork_of", "put_fork_sources"]
