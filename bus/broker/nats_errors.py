"""Classify and describe the errors of nats-py and JetStream, so that the bus can decide whether to retry."""

from __future__ import annotations

import ssl

import nats.errors
import nats.js.errors

WRONG_LAST_SEQUENCE = 10071
"""JetStream's error code for a conditional message whose subject has another last sequence than expected."""
NO_JETSTREAM_CODES = frozenset({10039, 10076})
"""JetStream's error codes for an account or a server without JetStream."""
DELETING_CODES = frozenset({10012, 10149})
"""JetStream's error codes for a new consumer while another one of the same name is being deleted."""
_UNDECIDED_CODES = frozenset({10005, 10006, 10007, 10008, 10041, 10118, 10119, 10158, 10164})
"""JetStream's error codes for a request that the cluster cannot decide yet. It has no leader or too few nodes, or
another message with the same subject (10164) or id (10158) is in progress and may still fail."""
OUTAGES = (
    nats.errors.TimeoutError,
    nats.errors.NoRespondersError,
    nats.errors.OutboundBufferLimitError,
    nats.errors.ConnectionReconnectingError,
    nats.errors.StaleConnectionError,
    nats.js.errors.NoStreamResponseError,
    nats.js.errors.ServiceUnavailableError,
)
"""Errors of requests while the broker restarts or is busy. Repeating the request can solve them."""


class TlsMissingError(nats.errors.Error):
    """The address begins with ``tls://``, but the server does not offer TLS."""

    def __str__(self) -> str:
        return "the server does not offer TLS, so the login was not sent"


def is_outage(error: Exception) -> bool:
    """Return whether the error only means that the broker cannot reply now."""
    is_undecided = isinstance(error, nats.js.errors.APIError) and error.err_code in _UNDECIDED_CODES
    return is_undecided or isinstance(error, OUTAGES)


def refusal_hint(error: Exception | None) -> str:
    """Return what to do about an error that waiting does not solve, or an empty string."""
    if isinstance(error, TlsMissingError):
        return "give the server a certificate (tls { cert_file, key_file }), or begin NATS_URL with nats://"
    text = str(error).lower()
    if "authorization" in text or "authentication" in text:
        return (
            "go to the folder where its fedbus was started, or set NATS_USER and NATS_PASSWORD: `fedbus env` prints "
            "them there, and `fedbus nats-config` wrote them to DIR/ROLE.env (set -a; . DIR/cli.env). NATS_TOKEN and "
            "NATS_CREDS work as well"
        )
    if isinstance(error, ssl.SSLCertVerificationError) or "tls" in text:
        return (
            "set NATS_CA to the authority that signed the broker's certificate, and NATS_CERT and NATS_KEY if required"
        )
    return ""


def error_text(error: Exception | None) -> str:
    """Return a short description of an error, for log lines and messages. ``None`` stands for a missing reply."""
    if isinstance(error, nats.js.errors.APIError):
        return error.description or "no reply from JetStream"
    if error is None:
        return "no reply"
    return str(error).removeprefix("nats: ") or type(error).__name__
