"""Collect what the requester reads before a run starts."""
