"""The base class of fedbus's errors, and the errors that several modules raise. Each has a stable code."""

from __future__ import annotations

import errno
import socket


class FedbusError(Exception):
    """Base of all errors that fedbus raises on purpose.

    Attributes:
        code: stable, machine-readable name of the error; documented in ``docs/errors.md``.
        hint: what the reader can do about it, or an empty string.
    """

    code = "internal"

    def __init__(self, message: str, *, hint: str = "") -> None:
        super().__init__(message)
        self.hint = hint
        if hint:
            # Tracebacks show notes, so the hint is visible even if the program does not catch the error.
            self.add_note(hint)

    @property
    def message(self) -> str:
        """The error message without the hint."""
        return str(self.args[0])


class MalformedEventError(FedbusError):
    """A message on the bus is not a valid event for this version."""

    code = "malformed_event"


class MalformedSubjectError(FedbusError):
    """A subject, or a name that would become part of one, breaks the naming rules."""

    code = "malformed_subject"


class ConflictingEventError(FedbusError):
    """The subject of a write-once event has an event with other data already."""

    code = "conflicting_event"


class BrokerUnavailableError(FedbusError):
    """The NATS server cannot be reached or refuses the connection."""

    code = "broker_unavailable"


class BrokerReplacedError(BrokerUnavailableError):
    """After a reconnect, the broker does not have the events that this process has read."""

    code = "broker_replaced"


class BrokerOutdatedError(BrokerUnavailableError):
    """The broker can be reached, but its logins have the permissions of an earlier version."""

    code = "broker_outdated"


class ServerTooOldError(BrokerUnavailableError):
    """The nats-server lacks features that fedbus needs."""

    code = "server_too_old"


class JetStreamMissingError(BrokerUnavailableError):
    """The broker can be reached, but JetStream is not enabled for this account."""

    code = "jetstream_missing"


class StreamTakenError(FedbusError):
    """Another application on the broker has a stream with a name or subject that fedbus needs."""

    code = "stream_taken"


class StreamRefusedError(FedbusError):
    """The broker refuses to create or change one of fedbus's streams, for instance because it lacks storage."""

    code = "stream_refused"


class NoStreamsError(FedbusError):
    """The broker does not have fedbus's streams, so there is nothing to read."""

    code = "no_streams"


class PermissionDeniedError(FedbusError):
    """The broker does not allow this login to publish on a subject."""

    code = "permission_denied"


class ServerStartError(FedbusError):
    """The embedded nats-server is not installed, or did not become ready."""

    code = "server_start"


class StoreLockedError(FedbusError):
    """Another process uses this store directory."""

    code = "store_locked"


class PortTakenError(FedbusError):
    """A port that fedbus should listen on is in use, or this process may not use it."""

    code = "port_taken"


class HostUnusableError(FedbusError):
    """The address that fedbus should listen on does not belong to this machine, or the host name cannot be resolved."""

    code = "host_unusable"


class ObjectMissingError(FedbusError):
    """The object store does not have a referenced object."""

    code = "object_missing"


class ObjectCorruptError(FedbusError):
    """The bytes of an object do not match the digest or size in its reference."""

    code = "object_corrupt"


class ObjectTimeoutError(FedbusError):
    """The chunks of an object stopped arriving before it was complete."""

    code = "object_timeout"


class MalformedRecordingError(FedbusError):
    """A recording is damaged, incomplete or of an unknown version."""

    code = "malformed_recording"


class NoWordsError(FedbusError):
    """This process has not imported any event classes, so it cannot read events."""

    code = "no_words"


def cannot_listen(host: str, port: int, error: OSError, *, hint: str) -> FedbusError:
    """Return the error to raise after ``bind`` failed with ``error``; ``hint`` tells how to choose another port."""
    if isinstance(error, socket.gaierror) or error.errno == errno.EADDRNOTAVAIL:
        return HostUnusableError(
            f"cannot listen on {host}: {error.strerror}",
            hint="listen on an address of this machine, such as 127.0.0.1, or on 0.0.0.0 for all of them",
        )
    return PortTakenError(f"cannot listen on {host}:{port}: {error.strerror}", hint=hint)
