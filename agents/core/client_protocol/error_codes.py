"""The codes with which the gateway refuses messages, rejects updates and closes connections.

The tables in docs/reference/protocol.md are generated from this module. Programs rely on the codes, including the
reasons of closed connections, so codes never change. The explanations are for people and may change.
A new code needs a line here, and a section in docs/reference/errors.md.
"""

from __future__ import annotations

from typing import NamedTuple


class CloseReason(NamedTuple):
    """WebSocket close code (RFC 6455, section 7.4) and reason, which is a code of one word."""

    code: int
    reason: str


class CloseMeaning(NamedTuple):
    """When the gateway closes a connection, and what the client should do then."""

    when: str
    then: str


_POLICY = 1008
"""The close code for a policy violation."""
GOODBYE = CloseReason(1000, "goodbye")
STOPPING = CloseReason(1012, "stopping")
CROWDED = CloseReason(1013, "crowded")
REPLACED = CloseReason(4001, "replaced")
NO_HELLO = CloseReason(_POLICY, "no_hello")
SILENCE = CloseReason(_POLICY, "silence")
NOT_READING = CloseReason(_POLICY, "not_reading")
SHUT_OUT = CloseReason(_POLICY, "shut_out")

CLOSE_REASONS: dict[CloseReason, CloseMeaning] = {
    GOODBYE: CloseMeaning("the client sent `leave`", "Nothing. Other clients get its tasks."),
    STOPPING: CloseMeaning("the gateway stops", "Reconnect and resume the leases."),
    CROWDED: CloseMeaning("too many connections have not sent `hello`", "Reconnect, and send `hello` immediately."),
    REPLACED: CloseMeaning(
        "a newer connection uses this client's name", "Do not reconnect, or the two would replace each other forever."
    ),
    NO_HELLO: CloseMeaning("the handshake took too long", "Reconnect, and send `hello` immediately."),
    SILENCE: CloseMeaning(
        "the client sent nothing for three heartbeat intervals", "Reconnect, and send `ping` on time."
    ),
    NOT_READING: CloseMeaning("the client did not read the gateway's messages", "Reconnect, and read continuously."),
    SHUT_OUT: CloseMeaning("too many updates were rejected", "Find the cause. Reconnect after a minute."),
}
"""The gateway's close reasons, except those that repeat the code of an ``error`` (``close_reason_after``)."""


def close_reason_after(code: str) -> CloseReason:
    """Return the close reason after a fatal ``error``, or after too many with ``ErrorCode.counts``."""
    return CloseReason(_POLICY, code)


class ErrorCode(NamedTuple):
    """A code of the message ``error``.

    Attributes:
        then: what the client should do.
        fatal: the gateway closes the connection immediately.
        counts: the gateway closes the connection after several of these. Other errors also happen to correct clients.
    """

    then: str
    fatal: bool = False
    counts: bool = True


ERRORS: dict[str, ErrorCode] = {
    # The connection began with another message than ``hello``.
    "hello": ErrorCode("Reconnect, and send `hello` first.", fatal=True),
    "token": ErrorCode("Stop. The token is wrong, expired or revoked.", fatal=True),
    "role": ErrorCode("Stop. The token does not allow training.", fatal=True),
    # The token has its maximum of connected clients, in all or at this address.
    "token_full": ErrorCode("Reconnect later.", fatal=True),
    # Too many wrong tokens were tried.
    "too_many_failures": ErrorCode("Reconnect after a minute.", fatal=True),
    # A client with another token has this name.
    "name_taken": ErrorCode("Reconnect with another name.", fatal=True),
    "version": ErrorCode("Stop. The gateway has another `protocol`; the message says who must upgrade.", fatal=True),
    # The gateway has its maximum of connected clients.
    "full": ErrorCode("Reconnect later.", fatal=True),
    # Another active connection has this name, or the leases cannot be verified because the broker does not answer.
    "away": ErrorCode("Reconnect after some seconds, with the same `resume`.", fatal=True),
    # The client is banned after too many rejected updates.
    "shut_out": ErrorCode("Find out why updates were rejected. Reconnect after a minute.", fatal=True),
    "twice": ErrorCode("Continue, but do not send `hello` again."),
    # Each ``ready`` asks for a task, and the client already holds or awaits its maximum of tasks.
    "too_many": ErrorCode("Continue, and send `ready` after a task has ended."),
    "bad_message": ErrorCode("Continue. The invalid message had no effect."),
    "too_large": ErrorCode("Continue. The message or chunk was ignored, and the upload's offset is unchanged."),
    "bad_chunk": ErrorCode("Continue. The frame was ignored, and the upload's offset is unchanged."),
    "bad_offset": ErrorCode("Continue the upload at the offset of its last `upload.offset`."),
    # The lease has ended, or belongs to another client.
    "unknown_lease": ErrorCode("Drop the task.", counts=False),
    # A client numbers its uploads. No upload in progress has the number that it has sent.
    "unknown_upload": ErrorCode("Send `upload.begin` again with another number.", counts=False),
    # A new upload has the number of one that is still in progress.
    "upload_number": ErrorCode("Send `upload.begin` with another number."),
    "incomplete": ErrorCode("Send the missing chunks, then `upload.commit` again."),
    # The spool is full, or cannot be written.
    "spool": ErrorCode("Wait some seconds, then send `upload.begin` again with another number."),
    # The gateway has not yet read ``round.planned`` of the task's round.
    "busy": ErrorCode("Wait some seconds, then send `upload.begin` again with another number.", counts=False),
}


class RejectionMeaning(NamedTuple):
    """When an update is rejected with a code, and whether the rejection counts towards a ban of the client."""

    when: str
    counts: bool = True


REJECTIONS: dict[str, RejectionMeaning] = {
    "digest": RejectionMeaning("the bytes do not have the announced SHA-256"),
    "size": RejectionMeaning("the size does not match the encoding, or is too large; checked before any chunk is sent"),
    "shape": RejectionMeaning("the bytes cannot be decoded, for example because indices of `topk` are not ascending"),
    "nonfinite": RejectionMeaning("a value is NaN or infinite"),
    "magnitude": RejectionMeaning("a value exceeds the round's bound"),
    "norm": RejectionMeaning("the L2 norm exceeds the run's bound"),
    "metrics": RejectionMeaning(
        "the metrics contradict the labels or each other, or are not blank with secure aggregation"
    ),
    "seal": RejectionMeaning("the update does not have one seal for each helper of the run; a plain run has none"),
    "stale": RejectionMeaning("the lease, the round or the run has ended", counts=False),
    "duplicate": RejectionMeaning("another update of this user was accepted", counts=False),
    "unknown_task": RejectionMeaning("no such round was planned", counts=False),
    "gateway": RejectionMeaning("the gateway could not store the update; the task is assigned again", counts=False),
}
