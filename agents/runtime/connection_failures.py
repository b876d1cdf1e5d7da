"""Explain why a connection to the gateway has failed, with advice for the usual mistakes with TLS and proxies."""

from __future__ import annotations

import re
import ssl

from fedbus.bus.process.logs import without_login

TRYING_AGAIN = "; trying again"
"""End of the log lines of a client that cannot join its gateway. Commands that start clients search for it in the
logs."""
PROXY_LOGIN = (
    "the proxy asks for a login: put USER:PASSWORD@ before its host in https_proxy or http_proxy. "
    'For NTLM or Kerberos, see "Proxies" in docs/sites/join.md'
)

_LOGIN_REQUIRED = re.compile(r"^407\b|HTTP 407$")
"""Matches how httpx2 and websockets report that status of a proxy. httpx2 has it only in its message."""
_WRONG_NAME = frozenset({62, 64})
"""OpenSSL's codes for a certificate without the host's name or address."""
_UNKNOWN_AUTHORITY = frozenset({18, 19, 20, 21})
"""OpenSSL's codes for a certificate of an authority that this machine does not trust."""


def certificate_problem(error: BaseException | None) -> str:
    """Return the problem with the gateway's certificate and its solution, or "" for any other error."""
    while error is not None and not isinstance(error, ssl.SSLCertVerificationError):
        # HTTP clients wrap the error of OpenSSL in their own exceptions.
        error = error.__cause__ or error.__context__
    if error is None:
        return ""
    reason = error.verify_message.rstrip(".")
    if error.verify_code in _WRONG_NAME:
        return (
            f"{reason}: create a certificate with this host as subjectAltName, or use an address that the certificate "
            "contains"
        )
    if error.verify_code in _UNKNOWN_AUTHORITY:
        return f"its certificate is not trusted ({reason}): set FEDBUS_GATEWAY_CA to the PEM file of its authority"
    return f"its certificate is refused: {reason}"


def why_unreachable(error: Exception) -> str:
    """Return the reason of a failed connection, without a token that a URL in the text may contain."""
    # OpenSSL gives this reason for a response in plain text. HTTP clients keep it only in their message.
    if "WRONG_VERSION_NUMBER" in str(error):
        return "it answers without TLS: check the port, or use http:// if the gateway runs on this machine"
    if _LOGIN_REQUIRED.search(str(error)):
        return PROXY_LOGIN
    return certificate_problem(error) or without_login(str(error)) or type(error).__name__
