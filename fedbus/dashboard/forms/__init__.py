"""Translate between the fields of the dashboard's forms and the settings of runs. Open ``new_run.py`` first."""
