"""Keep the adviser of a stored label list between requests."""

from __future__ import annotations

import threading

from fedbus.labels.advice import Adviser
from fedbus.labels.listing import Listing
from fedbus.labels.store import Store

_latest: dict[str, Adviser] = {}
"""The adviser of one listing. Comparing all photos takes seconds, and a label must not wait for that."""
_turn = threading.Lock()


def adviser_of(store: Store) -> Adviser:
    """Return the adviser for the listed run of a locked store."""
    listing = store.listing()
    with _turn:
        if listing not in _latest:
            _latest.clear()
            _latest[listing] = Adviser(Listing(listing, store.run(), store.entries(), store.tests(), store.answers()))
        return _latest[listing]
