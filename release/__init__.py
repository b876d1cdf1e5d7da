"""Build and check what fedbus publishes: ``make release``.

``setup.py`` also imports ``project``, ``readme`` and ``version``, so these three use only the standard library.
"""
