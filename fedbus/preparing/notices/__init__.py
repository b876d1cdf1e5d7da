"""Collect what the requester reads before a run starts. Open ``start_notices.py`` first."""
