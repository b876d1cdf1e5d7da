"""The commands that start everything on one machine: ``demo`` and ``lesson``.

Open ``demo.py`` first. All other modules except ``lesson.py`` are its parts.
"""
