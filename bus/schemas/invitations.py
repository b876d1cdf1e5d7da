"""Derive the invited sites from the stored records of their tokens.

An invitation is a token with the site's name in ``site``. A site can have had several.
"""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime

from fedbus.bus.schemas.tokens import TokenRecord


def holder_of(site: str) -> str:
    """Return the name under which the gateway assigns work to a site.

    It does not depend on the token's ID, so a site that gets a new token can continue its runs.
    """
    return f"site-{site}"


def invited_sites(records: Iterable[TokenRecord], now: datetime) -> dict[str, bool]:
    """Return whether each site that was ever invited has a valid token, sorted by name."""
    # False sorts before True, and the last pair of a site wins. So one valid token among several is enough.
    return dict(sorted((record.site, record.ended(now) is None) for record in records if record.site))


def expired_sites(records: Iterable[TokenRecord], now: datetime) -> set[str]:
    """Return the sites whose newest invitation has expired, and was not revoked."""
    oldest_first = sorted(records, key=lambda record: record.created)
    newest = {record.site: record for record in oldest_first if record.site}
    unrevoked = {site: record for site, record in newest.items() if not record.revoked}
    return {site for site, record in unrevoked.items() if record.ended(now)}
