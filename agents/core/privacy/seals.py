"""Encrypt the seed of a mask for one helper, and decrypt it there.

A seal is encrypted with HPKE (RFC 9180). It opens only for the same run, round, user, helper and task specification. So
the operator can neither count one update under several names, nor give each user another model. Keys and seals travel
as base64url.
"""

from __future__ import annotations

import base64
from typing import NamedTuple

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives import hpke
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey

from fedbus.bus.errors import FedbusError

_SUITE = hpke.Suite(hpke.KEM.X25519, hpke.KDF.HKDF_SHA256, hpke.AEAD.AES_128_GCM)


class StatementError(FedbusError):
    """A helper's statement has a wrong signature, or cannot be used. Clients do not train for its run.

    Tell the operator of the run and of the helper.
    """

    code = "statement_invalid"


class SealContext(NamedTuple):
    """The task and the helper that a seal is for.

    Attributes:
        round: the round of the task. In an asynchronous run, its update can count in a later one.
        spec: SHA-256 of the task's specification.
    """

    run: str
    round: int
    user: str
    helper: str
    spec: str

    @property
    def info(self) -> bytes:
        """The argument ``info`` of HPKE."""
        return "\n".join(("fedbus seal 1", *map(str, self))).encode()


def to_text(data: bytes) -> str:
    """Return base64url without padding."""
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def from_text(text: str) -> bytes:
    """Return the bytes of base64url without padding."""
    return base64.urlsafe_b64decode(text + "=" * (-len(text) % 4))


def public_key_of(key: Ed25519PrivateKey | X25519PrivateKey) -> str:
    """Return the public key as text, as it appears in events and in a client's list of trusted helpers."""
    return to_text(key.public_key().public_bytes_raw())


def seal(seed: bytes, seal_key: str, context: SealContext) -> str:
    """Encrypt a seed with the public key of a helper's statement.

    Raises:
        StatementError: the key is one of the few points that X25519 excludes.
    """
    try:
        return to_text(_SUITE.encrypt(seed, X25519PublicKey.from_public_bytes(from_text(seal_key)), context.info))
    except ValueError:
        raise StatementError(f"the seal key of the helper {context.helper} is invalid") from None


def open_seal(text: str, key: X25519PrivateKey, context: SealContext) -> bytes | None:
    """Return the seed in a seal, or None if the seal is damaged or was made for another key or context."""
    try:
        return _SUITE.decrypt(from_text(text), key, context.info)
    except InvalidTag, ValueError:
        return None
