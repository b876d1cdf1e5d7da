"""The ``fedbus`` command line.

Open ``main.py`` first, which lists the commands and their modules. Each folder has the commands of one subject, and
``shared`` has what they have in common. The docstring of a command is its help. Slow imports are inside functions, so
that the help and short commands start fast.
"""
