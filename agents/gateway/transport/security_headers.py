"""Choose the headers of the gateway's responses, by its settings."""

from __future__ import annotations

from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.agents.runtime.response_headers import SECURITY_HEADERS

ISOLATION_HEADERS = {
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Embedder-Policy": "require-corp",
    "Cross-Origin-Resource-Policy": "same-origin",
}
"""Headers for cross-origin isolation, without which browsers do not let a page train with several threads."""


def headers_for(settings: GatewaySettings) -> dict[str, str]:
    """Return the headers of every response."""
    isolation = ISOLATION_HEADERS if settings.isolation else {}
    return SECURITY_HEADERS | isolation | _transport_security(settings)


def _transport_security(settings: GatewaySettings) -> dict[str, str]:
    """Return the HSTS header if the operator requests one and the gateway serves TLS.

    Browsers apply it to every port of the host, so it would also break other services there that use plain HTTP. For
    the same reason the gateway does not send ``max-age=0`` by default: that would revoke the HSTS of another service.
    ``FEDBUS_GATEWAY_HSTS_S=0`` does so on request."""
    if settings.tls_cert is None or settings.hsts_s is None:
        return {}
    return {"Strict-Transport-Security": f"max-age={settings.hsts_s}"}
