"""Guard the port: limits, tokens, origins and headers.

Start with ``access``, which checks tokens. Before that, a request passes ``security_headers``, ``host_guard`` and
``cross_origin``.

``uvicorn_protocols`` applies the ``connection_limits`` to each socket. If there are too many, a new connection *evicts*
an older one, which ``socket_eviction`` chooses. ``byte_ranges`` serves the handlers.
"""
