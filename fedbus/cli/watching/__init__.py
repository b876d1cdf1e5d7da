"""Follow a run in the terminal.

A terminal gets a *live display*, which is redrawn in *frames*. Other output is a *log*, which gets lines. The argument
``plain`` means that the terminal has no block characters. Open ``watch.py`` first.

- Frames: ``watch_view``, ``watch_charts`` and ``watch_tables``.
- Lines: ``event_lines``, ``waiting_lines`` and ``run_phrases``.
- Runs that stand still: ``stall_diagnosis`` and ``stall_monitor``.
"""
