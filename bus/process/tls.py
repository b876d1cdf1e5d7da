"""Check the certificates of servers in the same way on every version of Python.

The package truststore would report other error codes than OpenSSL, and fails under Wine with an authority from a file.
"""

from __future__ import annotations

import ssl
from pathlib import Path

from fedbus.bus.process.systems import system_tls_context


def client_context(authority: Path | None) -> ssl.SSLContext:
    """Return TLS settings that trust the authority in this PEM file, or else the authorities of the system.

    Python also demands that certificates follow RFC 5280 to the letter. That refuses the authorities of some
    corporate proxies, which browsers accept (python/cpython#133564). Signatures, dates
    and host names are checked without it.

    Raises:
        OSError: the file is missing or is not PEM.
    """
    context = ssl.create_default_context(cafile=authority) if authority else system_tls_context()
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context
