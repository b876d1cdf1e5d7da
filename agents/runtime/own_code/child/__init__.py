"""The modules that run in the user's Python. They need Python 3.9 and numpy, and must not import fedbus."""
