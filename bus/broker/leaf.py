"""Connect the broker of an edge site to a hub, as a NATS leaf node.

An edge logs in at the hub with the role ``EDGE``, whose user name is ``site``.

The edge's broker has no JetStream and stores nothing. It forwards JetStream requests to the hub, and addresses them to
the hub's JetStream domain. While the hub cannot be reached, these requests get no reply.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from urllib.parse import urlsplit

from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.payload import EDGE

DOMAIN = "hub"
"""JetStream domain of the hub."""
_API = "$JS.API"
_API_AT_HUB = f"$JS.{DOMAIN}.API"


class HubAddressError(FedbusError):
    """The hub's address must have the form `nats://site:PASSWORD@HOST:PORT`, in `FEDBUS_SITE_HUB` or `--hub`.

    `fedbus env site` prints it at a hub that runs with `fedbus up --sites PORT`.
    """

    code = "hub_address"


def map_to_hub_domain(subjects: Iterable[str]) -> list[str]:
    """Return the subjects, each ``$JS.API…`` one followed by the ``$JS.hub.API…`` form in which an edge sends it."""
    return [form for subject in subjects for form in dict.fromkeys((subject, subject.replace(_API, _API_AT_HUB)))]


def hub_config(host: str, port: int) -> str:
    """Return the nats-server config block that lets edges connect. They log in as the role ``site``.

    Compression is off, so that operators can inspect an edge's traffic. The hub does not advertise its own
    addresses, because edges may not be able to reach them.
    """
    return f"leafnodes: {json.dumps({'listen': f'{host}:{port}', 'compression': 'off', 'no_advertise': True})}\n"


def edge_config(hubs: Sequence[str]) -> str:
    """Return the nats-server config blocks of an edge site's broker.

    They contain the connection to a hub, and redirect JetStream requests to it.
    """
    remote = {"urls": list(hubs), "compression": "off"}
    return (
        f"leafnodes: {json.dumps({'reconnect': '1s', 'remotes': [remote]})}\n"
        f"mappings: {json.dumps({f'{_API}.>': f'{_API_AT_HUB}.>'})}\n"
        # A half-open connection is closed after ten seconds.
        'ping_interval: "5s"\nping_max: 1\n'
    )


def hub_urls(text: str) -> list[str]:
    """Split and check the addresses of a hub's brokers: ``nats://site:PASSWORD@HOST:PORT``, separated by commas.

    Raises:
        HubAddressError: an address lacks the password, host or port, or has a scheme other than ``nats``, ``tls`` and
            ``nats-leaf``.
    """
    urls = [url.strip() for url in text.split(",")]
    for url in urls:
        parts = urlsplit(url)
        try:
            is_valid = parts.scheme in ("nats", "nats-leaf", "tls") and parts.hostname and parts.port and parts.password
        except ValueError:
            is_valid = False
        if not is_valid:
            raise HubAddressError(
                "the hub's address is not like nats://site:PASSWORD@HOST:PORT",
                hint="fedbus env site prints it where fedbus up --sites PORT runs",
            )
    return urls


def hub_url(host: str, port: int, password: str) -> str:
    """Return the address of one of the hub's brokers, with the login for edges."""
    return f"nats://{EDGE}:{password}@{host}:{port}"
