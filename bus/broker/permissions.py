"""Derive the NATS permissions of each role, so that a compromised agent cannot act as another one.

An agent is a server process of fedbus, and logs in with its role as the user name. An edge site is a remote location
whose own broker connects to the central one, the hub. A dead letter records a message that could not be handled, in
the dead-letter queue (DLQ). Objects are stored files, with chunks on ``$O.….C`` and metadata on ``$O.….M``.
The stream of *deletions* records why objects were deleted, and ``gc`` is the garbage collector of objects. *Live*
messages are not stored. JetStream takes its requests on subjects below ``$JS.API``, so the permission to publish on
such a subject is the permission to make that request.

- An agent may publish only the messages whose classes name its role (``fedbus.bus.schemas.payload``), and dead letters
  only for malformed messages and for events of its own consumer. Edge sites may publish them for any consumer.
- Every role may read the event stream, and put and get objects. Objects are safe to share: stored chunks cannot be
  overwritten, and every reader checks the digest.
- The durable consumer of an agent has the name of its role, and only that role may use it. Edge sites and the operator
  may use all names that are not a role.
- Only ``cli``, the operator, may create or change streams and request retries of dead letters.
- The operator and edge sites may record for any consumer that it handled a dead letter. Other roles may do so only for
  their own consumer.
- Only the operator reads the audit trail. A gateway adds to it only what it has served or refused.
- Only ``gc`` and the operator may delete objects, and only the operator may erase events and dead letters. No role may
  request that a stream or any other message is deleted.

The inboxes for replies have a separate prefix for each role (``inbox_prefix``). A role that could subscribe to
another's inbox would receive its events and objects.
"""

from __future__ import annotations

import json
import secrets
from collections.abc import Mapping

from fedbus.bus.broker.leaf import map_to_hub_domain
from fedbus.bus.broker.settings import inbox_prefix
from fedbus.bus.schemas.audit import ALL_AUDIT_ENTRIES, AUDIT_STREAM, GATEWAY_ACTIONS, audit_filter
from fedbus.bus.schemas.payload import EDGE, GATEWAY, GC, OPERATOR, live_messages, messages_of, roles
from fedbus.bus.schemas.subjects import (
    ALL_DELETIONS,
    ALL_TOKENS,
    BUCKET,
    DELETION_STREAM,
    DLQ_STREAM,
    EVENT_STREAM,
    EVENTS,
    LINK_SUBJECT,
    OBJECT_STREAM,
    TOKEN_STREAM,
    dlq_filter,
    filter_of,
    flood_subject,
)

_API = "$JS.API"
_SHARED_SUBJECTS = (
    f"{_API}.STREAM.INFO.*",
    # The consumer's name is either a reader's random one (``fedbus.bus.stream.event_reader``) or that of the role.
    f"{_API}.CONSUMER.CREATE.{EVENT_STREAM}.>",
    f"{_API}.CONSUMER.MSG.NEXT.{EVENT_STREAM}.*",
    # These two kinds of request read single messages without a consumer.
    *(
        f"{_API}.DIRECT.GET.{stream}{rest}"
        for stream in (EVENT_STREAM, OBJECT_STREAM, DLQ_STREAM)
        for rest in ("", ".>")
    ),
    *(f"{_API}.STREAM.MSG.GET.{stream}" for stream in (EVENT_STREAM, OBJECT_STREAM, DLQ_STREAM, DELETION_STREAM)),
    # New metadata of an object does not replace older metadata. Readers use the one that matches the bytes.
    f"$O.{BUCKET}.M.>",
    # Any role may report a malformed message. If one sender causes many, their reports share one "flood" subject.
    dlq_filter("malformed"),
    flood_subject(),
)
"""Subjects that every role may publish on."""
_INSPECTION = (
    f"{_API}.INFO",
    f"{_API}.STREAM.LIST",
    f"{_API}.STREAM.NAMES",
    *(
        subject
        for stream in (EVENT_STREAM, DLQ_STREAM, OBJECT_STREAM, DELETION_STREAM)
        for subject in (
            *(f"{_API}.CONSUMER.{verb}.{stream}" for verb in ("LIST", "NAMES", "CREATE")),
            *(
                f"{_API}.CONSUMER.{verb}.{stream}.>"
                for verb in ("CREATE", "DURABLE.CREATE", "INFO", "MSG.NEXT", "DELETE")
            ),
            f"$JS.ACK.{stream}.>",
        )
    ),
)
"""Requests of common NATS tools (the nats command, nats.js, nats-py), and of the operator's own consumers."""
_BACKUP = (
    f"{_API}.STREAM.SNAPSHOT.*",
    f"{_API}.STREAM.RESTORE.*",
    # Subjects of the transfer itself: acknowledged parts of a backup, and the parts of a restore.
    "$JS.SNAPSHOT.ACK.>",
    "$JS.SNAPSHOT.RESTORE.>",
)
"""Requests of `nats account backup` and `nats account restore`. A restore never replaces an existing stream."""
_TOKEN_READING = (
    *(f"{_API}.DIRECT.GET.{TOKEN_STREAM}{rest}" for rest in ("", ".>")),
    f"{_API}.STREAM.MSG.GET.{TOKEN_STREAM}",
)
"""Requests that read the records of join tokens, with which clients get access to the gateway."""
_OPERATOR_SUBJECTS = (
    # The operator writes and reads the records of tokens and the audit trail, and manages the streams.
    ALL_TOKENS,
    *_TOKEN_READING,
    ALL_AUDIT_ENTRIES,
    f"{_API}.STREAM.MSG.GET.{AUDIT_STREAM}",
    *(f"{_API}.STREAM.{verb}.*" for verb in ("CREATE", "UPDATE")),
    *_INSPECTION,
    *_BACKUP,
    *(f"{_API}.STREAM.MSG.DELETE.{stream}" for stream in (EVENT_STREAM, DLQ_STREAM)),
    *(f"{_API}.DIRECT.GET.{DELETION_STREAM}{rest}" for rest in ("", ".>")),
    dlq_filter("retry"),
    # To remove a dead letter from the list without handling it.
    dlq_filter("handled"),
)
_COLLECTOR_SUBJECTS = (
    ALL_DELETIONS,
    f"{_API}.STREAM.PURGE.{OBJECT_STREAM}",
    f"{_API}.STREAM.MSG.DELETE.{OBJECT_STREAM}",
)


def writable_subjects(role: str) -> list[str]:
    """Return the subjects, with wildcards, that ``role`` may publish on, except those in ``denied_subjects``."""
    # The last subject lets the role upload chunks of objects, but only under its own name.
    subjects = [*_own_messages(role), *_SHARED_SUBJECTS, *_own_consumers(role), f"$O.{BUCKET}.C.{role}.>"]
    if role == GATEWAY:
        subjects += [*_TOKEN_READING, *map(audit_filter, GATEWAY_ACTIONS)]
    if role == OPERATOR:
        subjects += _OPERATOR_SUBJECTS
    if role in (GC, OPERATOR):
        subjects += _COLLECTOR_SUBJECTS
    # An edge reaches the hub's JetStream under another prefix, so it needs each API subject in both forms.
    # ``LINK_SUBJECT`` is a workaround: the hub asks an edge's broker for events only if one of the allowed subjects has
    # a literal second token. ``denied_subjects`` lists it too, so that nothing can be published on it.
    return [*map_to_hub_domain(subjects), LINK_SUBJECT] if role == EDGE else subjects


def denied_subjects(role: str) -> list[str]:
    """Return the subjects that are denied to ``role``, mainly those of other roles' durable consumers.

    Creating a consumer of the same name would change it, and pulling from it would take away its events.
    """
    other_roles = [other for other in roles() if other != role]
    subjects = []
    for other in other_roles:
        for stream in (EVENT_STREAM, DLQ_STREAM):
            for verb in ("CREATE", "DURABLE.CREATE", "MSG.NEXT", "DELETE"):
                subjects.append(f"{_API}.CONSUMER.{verb}.{stream}.{other}")
            subjects.append(f"{_API}.CONSUMER.CREATE.{stream}.{other}.>")
            subjects.append(f"$JS.ACK.{stream}.{other}.>")
    return [*map_to_hub_domain(subjects), LINK_SUBJECT] if role == EDGE else subjects


def _own_messages(role: str) -> list[str]:
    """Return the subjects of the messages that a role may publish.

    Some subjects have a token (a part between dots) that names the publisher. That token is fixed to the role instead
    of being a wildcard, so that no role can publish in another's name.
    """
    return [
        filter_of(message, **{name: role for name, token in message.TOKENS.items() if token.is_publisher})
        for message in messages_of(role)
    ]


def _own_consumers(role: str) -> list[str]:
    """Return the subjects with which a role's workers share events, write dead letters and handle retries.

    The consumers of edge sites have names that the broker's config cannot list, so the subjects for edges have a
    wildcard in place of the name. ``denied_subjects`` excludes the consumers of other roles.
    """
    name = "*" if role == EDGE else role
    return [
        *(
            f"{_API}.CONSUMER.{verb}.{stream}.{name}"
            for stream in (EVENT_STREAM, DLQ_STREAM)
            for verb in ("DURABLE.CREATE", "MSG.NEXT", "INFO")
        ),
        *(f"$JS.ACK.{stream}.{name}.>" for stream in (EVENT_STREAM, DLQ_STREAM)),
        # These record that the consumer has given up on an event, and that it has handled one after a retry.
        dlq_filter("given_up", name),
        dlq_filter("handled", name),
    ]


def readable_subjects(role: str) -> list[str]:
    """Return the subjects, with wildcards, that ``role`` may subscribe to."""
    subjects = [f"{inbox_prefix(role)}.>", *(filter_of(message) for message in live_messages())]
    # Agents read events through consumers. The operator's own programs may also subscribe to them.
    return [*subjects, EVENTS] if role == OPERATOR else subjects


def new_passwords() -> dict[str, str]:
    """Return a new random password for each role."""
    return {role: secrets.token_urlsafe(24) for role in roles()}


def authorization(passwords: Mapping[str, str]) -> str:
    """Return the ``authorization`` block of a nats-server config with one user for each role."""
    return f"authorization: {json.dumps({'users': _users(passwords)}, indent=2)}\n"


def account(name: str, passwords: Mapping[str, str]) -> str:
    """Return an account for the ``accounts`` block of a nats-server config, with one user for each role.

    Streams and subjects of an account are invisible to all others on the same server.
    """
    return f"{json.dumps(name)}: {json.dumps({'jetstream': 'enabled', 'users': _users(passwords)}, indent=2)}\n"


def _users(passwords: Mapping[str, str]) -> list[dict[str, object]]:
    return [
        {
            "user": role,
            "password": passwords[role],
            "permissions": {
                "publish": {"allow": writable_subjects(role), "deny": denied_subjects(role)},
                "subscribe": {"allow": readable_subjects(role)},
            },
        }
        for role in roles()
    ]
