"""Encrypt the fields of events that only some logins may read, such as the figures of one site.

Every login reads the whole event stream. An event with private fields is therefore stored with the data that
``Payload.public`` returns, and with the true values in its attribute ``privatedata``. Their key is in a bucket that
only some roles can read. Unlike an object for each event, this costs no request, and is erased with its event.
"""

from __future__ import annotations

import base64
import json
import secrets
import zlib
from collections.abc import Iterable

from fedbus.bus.errors import MalformedEventError, PermissionDeniedError
from fedbus.bus.schemas.envelope import Event, Stored
from fedbus.bus.schemas.subjects import event_subject

KEY_BYTES = 32
_NONCE_BYTES = 12


def new_key() -> bytes:
    """Return a random key for AES-256-GCM."""
    return secrets.token_bytes(KEY_BYTES)


def require_private_fields(events: Iterable[Stored]) -> None:
    """Raise PermissionDeniedError if the events lack their private fields. Figures from them would be wrong."""
    for stored in events:
        if stored.event.privatedata:
            raise PermissionDeniedError(
                f"this login may not read the figures of the sites or visitors in the run {stored.event.data.run}",
                hint="use the operator's login, which fedbus env prints",
            )


class PrivateFields:
    """What a login without the key does with events: nothing."""

    def encrypt(self, event: Event) -> Event:
        """Return the event as the broker stores it."""
        return event

    def decrypt(self, event: Event) -> Event:
        """Return a stored event with all that this login may know.

        Raises:
            MalformedEventError: the key does not fit, or the private fields belong to another event.
        """
        return event


class KeyedFields(PrivateFields):
    """What a login with the key does.

    Args:
        encrypts: false on a broker without roles. Everybody could read the key there.
    """

    def __init__(self, key: bytes, *, encrypts: bool) -> None:
        self._key = key
        self._encrypts = encrypts

    def encrypt(self, event: Event) -> Event:
        """Replace the private fields, if the event has any."""
        if not self._encrypts or (public := event.data.public()) is event.data:
            return event
        # Imported here, because most commands meet no such event.
        from cryptography.hazmat.primitives.ciphers.aead import AESGCM

        # By identity, because some values count as equal although they differ.
        private = {name for name, value in vars(event.data).items() if value is not getattr(public, name)}
        # Compression makes up for base64, so that the largest events still fit.
        plain = zlib.compress(event.data.model_dump_json(include=private).encode())
        nonce = secrets.token_bytes(_NONCE_BYTES)
        encrypted = nonce + AESGCM(self._key).encrypt(nonce, plain, event_subject(public).encode())
        return event.model_copy(update={"data": public, "privatedata": base64.b64encode(encrypted).decode()})

    def decrypt(self, event: Event) -> Event:
        """Put the private fields back, if the event has any."""
        if event.privatedata is None:
            return event
        from cryptography.exceptions import InvalidTag
        from cryptography.hazmat.primitives.ciphers.aead import AESGCM

        try:
            encrypted = base64.b64decode(event.privatedata)
            nonce, ciphertext = encrypted[:_NONCE_BYTES], encrypted[_NONCE_BYTES:]
            plain = AESGCM(self._key).decrypt(nonce, ciphertext, event_subject(event.data).encode())
            fields = event.data.model_dump(mode="json") | json.loads(zlib.decompress(plain))
            data = type(event.data).model_validate(fields)
        except InvalidTag, ValueError, TypeError, zlib.error:
            raise MalformedEventError("its privatedata was not encrypted for this subject and broker") from None
        return event.model_copy(update={"data": data, "privatedata": None})
