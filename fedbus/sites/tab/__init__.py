"""A site in a browser. Pyodide runs this package in the tab, and ``browser_client/src/site/core.ts`` calls it.

It applies the rules of ``../photos/`` to photos in memory. The page decodes, stores and sends. So this package and all
that it imports use no files, network or threads, and no packages but numpy and pydantic. Open ``calls.py`` first.
"""
