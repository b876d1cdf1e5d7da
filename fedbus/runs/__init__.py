"""Follow and steer the runs that have started. All that is known of a run comes from its events and objects.

Open ``lookup.py`` first, which answers single questions about a run. To follow a run as it goes on, fold its events
into a ``RunView`` of ``views/``. An operator's requests are events too: ``steering.py`` and ``undo.py`` publish them.

A *successor* is a new run that starts from a model of an earlier one, and ``lineage.py`` follows sites' data into it.
"""
