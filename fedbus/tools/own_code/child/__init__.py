"""The modules that run in the user's Python. They need Python 3.9 and numpy, and must not import fedbus.

``messages`` lists what the parent can ask, and ``main`` answers it with a ``training_file`` or a Flower app
(``flower``). The child loads this package under another name, so its modules import each other by relative paths.
"""
