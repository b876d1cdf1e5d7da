"""The functions and classes that ``import fedbus`` offers. Open ``session.py`` first."""
