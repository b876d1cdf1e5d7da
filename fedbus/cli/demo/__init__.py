"""The commands that start everything on one machine: ``demo`` and ``lesson``.

Open ``demo.py`` first. Both only parse and print, and leave the work to ``fedbus.demo`` and ``fedbus.lesson``.
"""
