"""The NATS side of the bus: connections, streams, permissions, and embedded nats-servers.

The broker is one nats-server or a cluster. In a cluster, each stream has an elected *leader*, and *replicas* that may
be behind. A *greeting* is the INFO line that a server sends first. An error is an *outage* if it may end by itself, and
a *refusal* if waiting does not help.

Start with ``connection``, whose ``BrokerConnection.persist`` repeats a request until the broker replies.

- Connecting: ``settings``, ``connect``, ``server_version``, ``nats_client``, ``nats_errors`` and ``stalled_writes``.
- Faster than single requests: ``pipelining``, and ``direct_get`` with its ``inboxes``.
- Streams: ``topology``, ``stream_setup``, ``store_format``, ``stream_contents`` and ``erasure``.
- Access: ``permissions``, ``login_checks``, ``reader_consumers``, ``tokens`` and ``audit``.
- Embedded servers: ``server``, ``cluster`` and ``full_disk``.
"""
