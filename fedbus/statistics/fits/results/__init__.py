"""Turn the end of a fit into estimates with notes, or into the reason for a failure. Open ``effects.py`` first."""
