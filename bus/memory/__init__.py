"""The event bus in the memory of one process: the event log and the objects of a simulated run.

Start with ``bus``, which joins ``log`` and ``objects`` into an ``EventBus``.
"""
