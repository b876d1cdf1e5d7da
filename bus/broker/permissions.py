"""Derive the NATS permissions of each role, so that the broker refuses an agent the requests of another one.

An agent logs in with its role as the user name. Objects have chunks on ``$O.….C`` and metadata on ``$O.….M``. The
stream of *deletions* records why objects were deleted, and ``gc`` is the garbage collector of objects. JetStream takes
its requests on subjects below ``$JS.API``, so the permission to publish on such a subject is the permission to make
that request.

- An agent may publish only the messages whose classes name its role (``fedbus.bus.schemas.payload``), and dead letters
  only for malformed messages and for events of its own consumer.
- Every role may read events. ``fedbus.bus.schemas.buckets`` says who may read and put objects. Writers can share a
  bucket: stored chunks cannot be overwritten, and fedbus checks the digest of what it reads.
- Only a role may use the durable consumer with its name, and its ``numbered_consumers``. The operator may use all
  other names. Agents may create and pull from those too, because ``Bus.follow`` needs random names.
- Only ``cli``, the operator, may create or change streams and request retries of dead letters.
- The operator may record for any consumer that it handled a dead letter. Other roles may do so only for their own.
- Only the operator reads the audit trail. A gateway adds to it only what it has served or refused.
- Only ``gc`` and the operator may delete objects, and only the operator may erase events and dead letters. No role may
  request that a stream or any other message is deleted.

The inboxes for replies have a separate prefix for each role (``inbox_prefix``). A role that could subscribe to
another's inbox would receive its events and objects.

Permissions alone do not stop a hostile login. ``accounts`` adds what is needed for that.
"""

from __future__ import annotations

from fedbus.bus.broker.settings import inbox_prefix
from fedbus.bus.schemas.audit import ALL_AUDIT_ENTRIES, AUDIT_STREAM, GATEWAY_ACTIONS, audit_filter
from fedbus.bus.schemas.buckets import BUCKETS, EVENT_KEY_SUBJECT, BucketRights, stream_of
from fedbus.bus.schemas.payload import (
    EVERY_ROLE,
    GATEWAY,
    GC,
    OPERATOR,
    READER,
    BusMessage,
    Live,
    live_messages,
    messages_of,
    roles,
)
from fedbus.bus.schemas.subjects import (
    ALL_DELETIONS,
    ALL_TOKENS,
    DELETION_STREAM,
    DLQ_STREAM,
    EVENT_STREAM,
    EVENTS,
    TOKEN_STREAM,
    dlq_filter,
    filter_of,
    flood_subject,
)

READER_CONSUMERS = 32
AGENT_CONSUMERS = 4
"""Numbered consumers of ``reader``, and of each agent's role. Every name lengthens the other roles' denied subjects."""
_API = "$JS.API"


def _in_both_forms(kind: str, rest: str) -> list[str]:
    """Return a subject of a consumer without and with a domain and an account's hash, which nats-server 2.16 adds."""
    return [f"$JS.{kind}.{rest}", f"$JS.{kind}.*.*.{rest}"]


def _acknowledgements(stream: str, consumer: str) -> list[str]:
    """Return the subjects that acknowledge a consumer's messages. They end in five numbers, or more in the long form.

    With fewer tokens, the wildcards of the long form would also match the short form of other consumers.
    """
    short, long = _in_both_forms("ACK", f"{stream}.{consumer}.*.*.*.*")
    return [f"{short}.*", f"{long}.>"]


def _flow_control(stream: str, consumer: str) -> list[str]:
    """Return the subjects on which a client lets a push consumer go on."""
    return _in_both_forms("FC", f"{stream}.{consumer}.*")


_SHARED_SUBJECTS = (
    f"{_API}.STREAM.INFO.*",
    f"{_API}.STREAM.MSG.GET.{DELETION_STREAM}",
    # Any role may report a malformed message. If one sender causes many, their reports share one "flood" subject.
    dlq_filter("malformed"),
    flood_subject(),
)
"""Subjects that every role may publish on."""
_FOLLOWING = (
    # Never allow this request without a name in its subject. The broker then takes the name from the body, and updates
    # an existing consumer of that name.
    f"{_API}.CONSUMER.CREATE.{EVENT_STREAM}.>",
    f"{_API}.CONSUMER.MSG.NEXT.{EVENT_STREAM}.*",
)
"""Requests of the temporary consumers with random names, through which ``Bus.follow`` reads."""
_STOCK_READING = (f"{_API}.INFO", f"{_API}.STREAM.NAMES")
"""Requests with which stock NATS clients find a stream."""
_INSPECTION = (
    f"{_API}.STREAM.LIST",
    *(
        subject
        for stream in (EVENT_STREAM, DLQ_STREAM, DELETION_STREAM, *(stream_of(bucket.name) for bucket in BUCKETS))
        for subject in (
            *(f"{_API}.CONSUMER.{verb}.{stream}" for verb in ("LIST", "NAMES", "CREATE")),
            *(
                f"{_API}.CONSUMER.{verb}.{stream}.>"
                for verb in ("CREATE", "DURABLE.CREATE", "INFO", "MSG.NEXT", "DELETE")
            ),
            *_acknowledgements(stream, "*"),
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
CREATE_EVENT_STREAM = f"{_API}.STREAM.CREATE.{EVENT_STREAM}"
ACCOUNT_REQUEST = "$SYS.REQ.USER.INFO"
"""The request with which a login learns its account."""
_OPERATOR_SUBJECTS = (
    # The operator writes the records of tokens and the key of events, keeps the audit trail, and manages the streams.
    ALL_TOKENS,
    EVENT_KEY_SUBJECT,
    ACCOUNT_REQUEST,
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


def writable_subjects(role: str) -> list[str]:
    """Return the subjects, with wildcards, that ``role`` may publish on, except those in ``denied_subjects``."""
    subjects = [*_own_messages(role), *_SHARED_SUBJECTS, *_STOCK_READING, *_own_consumers(role)]
    subjects += [*_message_requests(EVENT_STREAM), *_message_requests(DLQ_STREAM)]
    for bucket in BUCKETS:
        subjects += _bucket_requests(role, bucket)
    if role != READER:
        subjects += _FOLLOWING
    if role in (GATEWAY, OPERATOR):
        subjects += _message_requests(TOKEN_STREAM)
    if role == GATEWAY:
        subjects += map(audit_filter, GATEWAY_ACTIONS)
    if role == OPERATOR:
        subjects += _OPERATOR_SUBJECTS
    if role in (GC, OPERATOR):
        subjects.append(ALL_DELETIONS)
    return subjects


def denied_subjects(role: str) -> list[str]:
    """Return the subjects that are denied to ``role``, mainly those of other roles' durable consumers.

    Creating a consumer of the same name would change it, and pulling from it would take away its events.
    """
    if role == READER:
        # None of its permissions has a wildcard for these names.
        return []
    other_roles = [other for other in roles() if other != role]
    subjects = []
    for other in other_roles:
        for name in (other, *numbered_consumers(other)):
            subjects += [*_consumer_requests("*", name), *_in_both_forms("ACK", f"*.{name}.>")]
    return subjects


def numbered_consumers(role: str) -> list[str]:
    """Return the names of the durable consumers that ``role`` owns besides the one with its own name.

    The list is fixed, because a permission matches whole tokens, and cannot cover all names with a given prefix.
    """
    if role in (OPERATOR, GC):
        return []
    count = READER_CONSUMERS if role == READER else AGENT_CONSUMERS
    return [f"{role}_{number}" for number in range(1, count + 1)]


def _consumer_requests(stream: str, name: str) -> list[str]:
    """Return the subjects that create, change or delete a consumer, or take its messages."""
    return [
        *(f"{_API}.CONSUMER.{verb}.{stream}.{name}" for verb in ("CREATE", "DURABLE.CREATE", "MSG.NEXT", "DELETE")),
        f"{_API}.CONSUMER.CREATE.{stream}.{name}.>",
    ]


def _bucket_requests(role: str, bucket: BucketRights) -> list[str]:
    """Return the subjects with which a role reads, stores and deletes the objects of a bucket."""
    if not bucket.may_read(role):
        return []
    stream = stream_of(bucket.name)
    subjects = _message_requests(stream)
    # Stock clients get an object through a temporary consumer. Only the operator may list their random names.
    subjects += [f"{_API}.CONSUMER.CREATE.{stream}", f"{_API}.CONSUMER.CREATE.{stream}.>"]
    # Without replies to flow control, a download stalls after a few megabytes.
    subjects += [f"{_API}.CONSUMER.DELETE.{stream}.*", *_flow_control(stream, "*")]
    if bucket.may_write(role):
        # New metadata of an object does not replace older metadata. fedbus uses the one that matches the bytes.
        subjects += [f"$O.{bucket.name}.C.{role}.>", f"$O.{bucket.name}.M.>"]
    if role in (GC, OPERATOR):
        # A deletion begins with a marker in the metadata.
        subjects += [f"$O.{bucket.name}.M.>", f"{_API}.STREAM.PURGE.{stream}", f"{_API}.STREAM.MSG.DELETE.{stream}"]
    return list(dict.fromkeys(subjects))


def _message_requests(stream: str) -> list[str]:
    """Return the requests that read single messages of a stream without a consumer."""
    return [f"{_API}.DIRECT.GET.{stream}", f"{_API}.DIRECT.GET.{stream}.>", f"{_API}.STREAM.MSG.GET.{stream}"]


def _own_messages(role: str, kind: type[BusMessage] = BusMessage) -> list[str]:
    """Return the subjects of the messages of this kind that a role may publish.

    Some subjects have a token (a part between dots) that names the publisher. That token is fixed to the role instead
    of being a wildcard, so that no role can publish in another's name.
    """
    return [
        filter_of(message, **{name: role for name, token in message.TOKENS.items() if token.is_publisher})
        for message in messages_of(role)
        if issubclass(message, kind)
    ]


def _own_consumers(role: str) -> list[str]:
    """Return the subjects with which a role's workers share events, write dead letters and handle retries."""
    subjects = []
    for name in (role, *numbered_consumers(role)):
        for stream in (EVENT_STREAM, DLQ_STREAM):
            subjects += [f"{_API}.CONSUMER.INFO.{stream}.{name}", *_acknowledgements(stream, name)]
            subjects += [*_consumer_requests(stream, name), *_flow_control(stream, name)]
        # These record that the consumer has given up on an event, and that it has handled one after a retry.
        subjects += [dlq_filter("given_up", name), dlq_filter("handled", name)]
    return subjects


def live_subjects_of(role: str) -> list[str]:
    """Return the subjects of the live messages that ``role`` may publish."""
    return _own_messages(role, Live)


def readable_subjects(role: str) -> list[str]:
    """Return the subjects, with wildcards, that ``role`` may subscribe to."""
    inboxes = f"{inbox_prefix(role)}.>"
    if role == OPERATOR:
        # Agents read events through consumers. The operator's own programs may also subscribe to them.
        return [inboxes, *map(filter_of, live_messages()), EVENTS]
    received = [live for live in live_messages() if live.SUBSCRIBERS == EVERY_ROLE or role in live.SUBSCRIBERS]
    return [inboxes, *map(filter_of, received)]
