"""Follow a run in the terminal.

A terminal gets a *live display*, which is redrawn in *frames* (``watch_view.py``). Other output is a *log*, which gets
lines (``event_lines.py``). The argument ``plain`` means that the terminal has no block characters. Open ``watch.py``
first.
"""
