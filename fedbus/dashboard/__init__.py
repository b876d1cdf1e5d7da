"""The HTTP paths that only the dashboard needs. The gateway mounts them.

A run begins with a form (``forms/``), and possibly with files (``uploads/``). Other paths steer it (``control/``), and
serve its results (``results/``). Open ``routes.py`` first, which lists each path with the right that it needs. A
response's ``said`` is a sentence for the dashboard to show.
"""
