"""The ``fedbus`` command line. ``main.py`` lists the commands and their modules."""
