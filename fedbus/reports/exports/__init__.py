"""Export a run's metrics to experiment trackers and to table files.

Open ``exporter.py`` first. Each *target*, such as CSV or MLflow, is a module whose class ``Export`` is an ``Exporter``.
Formats of tables share ``files.py``. Trackers share ``tracked_values.py`` and ``trackers.py``.
A new target also needs its name in ``ExportTarget``, and an extra of that name in ``pyproject.toml`` for its library.

An export reads a run from its first event and follows it live to its end. Exporting a run again replaces or continues
the earlier export. Only traces are sent again, with the same ids.
"""
