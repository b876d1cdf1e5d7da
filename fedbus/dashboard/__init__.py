"""The HTTP paths that only the dashboard needs. The gateway mounts them.

They ``control/`` runs, and serve their ``results/``. A run begins with one of the ``forms/``, and possibly with
``uploads/``. Open ``routes.py`` first, which lists each path with the right that it needs. A response's ``said`` is a
sentence for the dashboard to show.
"""
