"""The scenes of the manual's screenshots, which ``docs/take_pictures.py`` chooses from.

``instance`` runs fedbus, and ``camera`` a browser. Each other module has the screenshots of one subject.
"""
