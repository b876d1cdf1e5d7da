"""The base class of fedbus's errors, and the errors that several modules raise. Each has a stable code."""

from __future__ import annotations

import errno
import socket

from fedbus.bus.escapes import escaped_lines
from fedbus.bus.manual import with_local_pages


class FedbusError(Exception):
    """Base of all errors that fedbus raises on purpose.

    Attributes:
        code: stable, machine-readable name of the error; ``docs/reference/errors.md`` shows the class's docstring
            for it.
        hint: what the reader can do about it, or an empty string.
    """

    code = "internal"

    def __init__(self, message: str, *, hint: str = "") -> None:
        super().__init__(message)
        self.hint = hint
        if hint:
            # Tracebacks show notes, so the hint is visible even if the program does not catch the error.
            self.add_note(escaped_lines(with_local_pages(hint)))

    def __str__(self) -> str:
        """Return the text for a traceback. It can quote the names and cells of a table."""
        return escaped_lines(super().__str__())

    @property
    def message(self) -> str:
        """The error message without the hint."""
        return str(self.args[0])

    @property
    def with_hint(self) -> str:
        """The message and the hint in one line, without brackets inside or right after brackets."""
        if not self.hint:
            return self.message
        has_brackets = "(" in self.hint or "[" in self.hint or self.message.endswith(")")
        return f"{self.message}; {self.hint}" if has_brackets else f"{self.message} ({self.hint})"


class MalformedEventError(FedbusError):
    """A message is not a valid CloudEvents 1.0 event, has an unknown type, violates its schema, or is too large.

    Agents move it to the [dead letters](../operate/maintenance.md#dead-letters). Correct the publisher;
    `docs/asyncapi.json` contains the schemas.
    """

    code = "malformed_event"


class MalformedSubjectError(FedbusError):
    """A run, user or client name is invalid.

    Use 1 to 64 letters, digits, `-` and `_`, beginning with a letter or digit.
    """

    code = "malformed_subject"


class ConflictingEventError(FedbusError):
    """A write-once event already exists with different data, and the first one counts.

    Use another run, round or user name.
    """

    code = "conflicting_event"


class BrokerUnavailableError(FedbusError):
    """The NATS server is unreachable or rejects the login.

    Agents keep trying; commands stop after a few seconds. Start a broker (`fedbus broker`) or correct `NATS_URL`. For a
    rejected login, check `NATS_TOKEN`, `NATS_USER` and `NATS_PASSWORD`, or `NATS_CREDS`. With TLS, check `NATS_CA`.
    """

    code = "broker_unavailable"


class BrokerReplacedError(BrokerUnavailableError):
    """The broker came back without events that this process had read: its store is empty or an older copy.

    Restart the process to continue with this broker, or start the broker with its earlier store.
    """

    code = "broker_replaced"


class BrokerOutdatedError(BrokerUnavailableError):
    """The broker has the logins or the streams of an earlier version of fedbus.

    Restart it with this version. For your own nats-server, repeat your `fedbus nats-config`, restart the server, and
    run `fedbus streams`. Waiting agents then continue. See [upgrading](../operate/upgrading.md).
    """

    code = "broker_outdated"


class TooManyWatchersError(FedbusError):
    """So many programs and pages follow events that the broker keeps its remaining consumers for agents.

    Runs go on. Close some dashboards or `fedbus watch`, and try again. See [limits](../start/limits.md).
    """

    code = "too_many_watchers"


class ServerTooOldError(BrokerUnavailableError):
    """fedbus needs nats-server 2.10 or later ([why](../operate/scale_out.md#your-own-nats-server)).

    Upgrade the server, or use `fedbus broker`. Waiting agents then continue.
    """

    code = "server_too_old"


class JetStreamMissingError(BrokerUnavailableError):
    """JetStream is not enabled on the broker or for this account.

    Start it with `nats-server -js`, add `jetstream: enabled` to the account, or use `fedbus broker`.
    """

    code = "jetstream_missing"


class StreamTakenError(FedbusError):
    """Another application has a stream with a name or subjects that fedbus needs.

    fedbus changed nothing. Set `NATS_URL` to another server, or [separate both](../operate/scale_out.md#shared-server).
    """

    code = "stream_taken"


class StreamRefusedError(FedbusError):
    """The broker does not create or update a stream, usually because the account's limits for storage or streams are
    too low.

    Its reason follows. Streams created by this attempt are deleted again if the login allows it.
    """

    code = "stream_refused"


class StreamsNotMovedError(FedbusError):
    """The server has the config for separate accounts, but its streams are still in the earlier account.

    Nothing is lost. [Move them](../operate/maintenance.md#accounts). If the store is meant to be empty, repeat your
    `fedbus nats-config`, and restart the server.
    """

    code = "streams_not_moved"


class NoStreamsError(FedbusError):
    """This command only reads, and the broker at `NATS_URL` has no streams of fedbus.

    Correct `NATS_URL`, or create the streams with `fedbus streams`.
    """

    code = "no_streams"


class PermissionDeniedError(FedbusError):
    """The broker does not let this user publish on this subject.

    Log in as the role that owns the event, or use the permissions that `fedbus nats-config` writes.
    """

    code = "permission_denied"


class ServerStartError(FedbusError):
    """The embedded nats-server is not installed or did not start; the message contains the end of its log.

    If the log names a stream, its files are damaged: restore a backup. Otherwise, install fedbus again or check whether
    the disk is full.
    """

    code = "server_start"


class StoreLockedError(FedbusError):
    """Another process uses this store. Stop it (the message contains its ID), or choose another `--store`."""

    code = "store_locked"


class PortTakenError(FedbusError):
    """The port is in use.

    Choose another one, or 0 for a free one: `--port` or `FEDBUS_GATEWAY_PORT` for the dashboard, `--nats-port` or
    `FEDBUS_BROKER_PORT` for the broker, `--metrics-port` (five in a row) or `FEDBUS_METRICS_PORT` for metrics.
    """

    code = "port_taken"


class HostUnusableError(FedbusError):
    """The address to listen on does not belong to this machine.

    Correct `--host`, `FEDBUS_GATEWAY_HOST` or `FEDBUS_METRICS_HOST`. `127.0.0.1` accepts connections from this machine
    only, `0.0.0.0` from all.
    """

    code = "host_unusable"


class ObjectMissingError(FedbusError):
    """An object that an event refers to does not exist: it was deleted, belongs to another broker, or `fedbus gc` ran
    with too short an age.

    Store it again from its source. If a recording lacks it, record again with `--include all`. As the `code` of
    `round.failed`, it means that the run has ended: start another one.
    """

    code = "object_missing"


class ObjectCorruptError(FedbusError):
    """The bytes do not match the object's digest or size.

    Store the object again, and check the broker's disk. As the `code` of `round.failed`, it means the same as
    `object_missing`.
    """

    code = "object_corrupt"


class ObjectTimeoutError(FedbusError):
    """The broker stopped sending an object. Try again, and check the broker's load and the connection."""

    code = "object_timeout"


class MalformedRecordingError(FedbusError):
    """A recording is damaged, truncated or too large; the message names the line.

    Record the run again.
    """

    code = "malformed_recording"


# In this name, "words" are the registered event classes: the vocabulary in which processes talk over the bus.
class NoWordsError(FedbusError):
    """The process reads events but has imported no event classes.

    Import `fedbus.agents.core.schemas.events`, or the module with your events, before you use the bus.
    """

    code = "no_words"


def listen_error(host: str, port: int, error: OSError, *, hint: str) -> FedbusError:
    """Return the error to raise after ``bind`` failed with ``error``; ``hint`` tells how to choose another port."""
    if isinstance(error, socket.gaierror) or error.errno == errno.EADDRNOTAVAIL:
        return HostUnusableError(
            f"cannot listen on {host}: {error.strerror}",
            hint="listen on an address of this machine, such as 127.0.0.1, or on 0.0.0.0 for all of them",
        )
    return PortTakenError(f"cannot listen on {host}:{port}: {error.strerror}", hint=hint)
