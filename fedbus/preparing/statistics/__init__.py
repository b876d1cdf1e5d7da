"""Prepare a *fit*, which is one regression, or a *study*, which follows a plan. Open ``fit_run.py`` first."""
