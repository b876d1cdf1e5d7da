"""Store a prepared run on the bus, and publish its first event. The agents do the rest.

A *successor* is a new run that starts from a model of an earlier one, and a *fork* is a successor that continues the
earlier run exactly.

Open ``begin.py`` first.
"""
