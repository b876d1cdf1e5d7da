"""Sign and verify the statements of helpers, so that the server cannot change them on their way to the clients."""

from __future__ import annotations

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from pydantic import ValidationError

from fedbus.agents.core.privacy.seals import StatementError, from_text, public_key_of, to_text
from fedbus.agents.core.schemas.protection import SignedStatement, Statement
from fedbus.bus.schemas.problems import describe_error

_SIGNED_PREFIX = b"fedbus helper 1\n"


def sign(statement: Statement, identity: Ed25519PrivateKey) -> SignedStatement:
    """Return the statement as text with its signature. The same arguments give the same result."""
    text = statement.model_dump_json()
    signature = identity.sign(_SIGNED_PREFIX + text.encode())
    return SignedStatement(key=public_key_of(identity), statement=text, signature=to_text(signature))


def verified(signed: SignedStatement) -> Statement:
    """Verify that ``signed.key`` has signed the text, and parse it. The caller decides whether it trusts this key.

    Raises:
        StatementError: the signature is wrong, or the text is not a statement of version 1.
    """
    try:
        key = Ed25519PublicKey.from_public_bytes(from_text(signed.key))
        key.verify(from_text(signed.signature), _SIGNED_PREFIX + signed.statement.encode())
        return Statement.model_validate_json(signed.statement)
    except ValidationError as error:
        raise StatementError(f"a helper's statement is malformed: {describe_error(error)}") from None
    except InvalidSignature, ValueError:
        raise StatementError("the signature of a helper's statement is wrong") from None
