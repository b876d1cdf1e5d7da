"""The commands that start everything on one machine: ``demo`` and ``lesson``."""
