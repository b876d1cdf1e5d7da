"""Message schemas: the classes that declare events and live messages, their subjects, and the CloudEvents envelope.

A class declares an event once: its type, the tokens of its subject, the roles that may publish it, and the objects that
it refers to. NATS subjects, permissions, the AsyncAPI document, garbage collection and recordings are derived from
that. A subject's *tokens* are its parts between dots. They are unrelated to the access tokens in ``tokens`` and
``invitations``.

Start with ``payload``, and go on to ``subjects`` and ``envelope``. ``values`` has the types that messages share.
"""
