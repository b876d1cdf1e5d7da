"""Durable consumers, which deliver each event to one of several workers.

A failed event is delivered again after a delay. After its last attempt it goes to the dead-letter queue, and an
operator can request a retry. A consumer's *backlog*, the events that it has yet to finish, can be measured without
disturbing it.

Start with ``worker``, which runs a handler on the events of a ``consumer``.
"""
