"""The modules that run in the user's Python. They need Python 3.9 and numpy, and must not import fedbus.

Open ``messages.py`` first, which lists what the parent can ask. ``main.py`` answers through ``training_file.py`` or
``flower.py``. The child loads this package under another name, so its modules import each other by relative paths.
"""
