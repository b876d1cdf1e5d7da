"""Perform the I/O that the gateway's core asks for.

Start with ``core_driver``, which performs all effects. It writes chunked uploads to the ``spool``, passes complete
updates to ``commit_pipeline``, and queues messages in ``client_outbox``.
"""
