"""The native client: a process that trains without a browser, with the same protocol as a browser tab.

A client's *demands* are the privacy guarantees without which it refuses a run, such as masked updates, a minimum of
noise or a pin.

Start with ``runner``, the main loop. It joins the gateway with ``handshake``, and passes each task to ``trainer`` and
each update to ``uploader``.
"""
