"""The event stream: write-once publishing, readers without gaps or duplicates, and the dead-letter queue.

Start with ``publisher`` and ``event_reader``. ``valid_events`` and ``foreign_checks`` decide which messages count as
events. Live messages are received here as well, by ``live_reader``.

The DLQ is a log, so dead letters never change. Later *records* in it say that a retry was requested, or that the event
was handled, which *settles* the dead letter. A *DLQ sequence* is a position in that log. In a *flood*, one sender
causes many malformed messages, whose dead letters share a subject that keeps only the newest. The broker itself writes
an *advisory* if an event was never acknowledged. ``dead_letters`` writes to the DLQ, and ``dead_letter_index`` derives
the list of open dead letters.
"""
