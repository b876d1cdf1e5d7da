"""Join tokens, which clients present to the gateway, and the records that the broker stores of them.

A token has the form ``fb_ID_SECRET``. The ID finds its record, which contains only a hash of the token. Two tokens of
the server's operator have neither this form nor a record, because they are derived from the broker's passwords.
"""

from __future__ import annotations

import hashlib
import hmac
import secrets
from datetime import UTC, datetime
from typing import Annotated, Literal, Self

from pydantic import AwareDatetime, Field, StringConstraints, model_validator

from fedbus.bus.schemas.values import Frozen, Name, Sha256, SiteName, optional

_PREFIX = "fb"
_RESEARCH_MARK = "research-"
"""Begins the secret of a researcher's token. Commands see from it that they must use the gateway, not the broker."""
_ID_BYTES = 6
_SECRET_BYTES = 32

POLL_S = 1.0
"""Seconds between checks for changed tokens, so that a revoked token stops working soon."""
COMMAND_NOTE = "fedbus clients"
"""Note of the tokens that commands create to request the list of clients from the gateway, and revoke afterwards."""
TOKEN_ENDS = {"revoked": "the token is revoked", "expired": "the token has expired"}
"""Why a token has ended. The gateway sends one code for both, so a site's tab tells them apart by these sentences."""

Role = Literal["watch", "train", "admin"]
"""Roles of join tokens at the gateway, from the fewest rights to the most. The broker's logins have other roles."""
TokenRole = Literal[Role, "help", "site", "research"]
"""The roles of helpers, sites and researchers have rights of their own, and no rank among those of ``Role``."""
ROLES_FOR_ONE_RUN: tuple[Role, ...] = ("watch", "train")
Purpose = Literal["training", "pooled results"]
"""What a token can be limited to, within its role."""
TokenId = Annotated[str, StringConstraints(pattern=r"^[0-9a-f]{12}$")]
MAX_ORIGINS = 20
"""Most web origins whose pages may use one token."""


class TokenLimits(Frozen):
    """Limits that all clients with the same token share."""

    clients: int | None = Field(
        default=None, ge=1, le=100_000, description="clients that may be connected at once; null: no limit"
    )
    bytes_per_s: float | None = Field(
        default=None, gt=0, le=1e12, description="bytes per second that they may send; null: no limit"
    )


class TokenRecord(Frozen):
    """The stored record of a join token, without its secret."""

    id: TokenId
    role: TokenRole
    helper: Name | None = optional(None, "only with the role help: the name of the helper that may use the token")
    site: SiteName | None = optional(None, "only with the role site: the name of the site that may use the token")
    researcher: Name | None = optional(None, "only with the role research: the person who owns the token's runs")
    run: Name | None = optional(None, "only with the roles watch and train: the only run that the token opens")
    origins: tuple[str, ...] = optional((), "only for one run: origins whose pages may use the gateway with this token")
    only: Purpose | None = optional(None, "training: with the role train; pooled results: with watch, for one run")
    sha256: Sha256 = Field(description="hash of the whole token; the token is random, so a slow hash is not needed")
    note: str = Field(default="", max_length=100)
    limits: TokenLimits = TokenLimits()
    created: AwareDatetime
    expires: AwareDatetime | None = None
    revoked: AwareDatetime | None = None

    @model_validator(mode="after")
    def _has_its_name(self) -> Self:
        if (self.role == "help") != (self.helper is not None):
            raise ValueError("a token has the name of a helper exactly if its role is help")
        if (self.role == "site") != (self.site is not None):
            raise ValueError("a token has the name of a site exactly if its role is site")
        if (self.role == "research") != (self.researcher is not None):
            raise ValueError("a token has the name of a researcher exactly if its role is research")
        return self

    @model_validator(mode="after")
    def _watches_or_trains_in_one_run(self) -> Self:
        if self.run is not None and self.role not in ROLES_FOR_ONE_RUN:
            raise ValueError("a token for one run has the role watch or train")
        if self.origins and self.run is None:
            raise ValueError("a token that names origins is public, so it is for one run")
        return self

    @model_validator(mode="after")
    def _has_role_of_purpose(self) -> Self:
        if self.only == "training" and (self.role != "train" or self.run is not None):
            raise ValueError("a token that is only for training has the role train, for all runs")
        if self.only == "pooled results" and (self.role != "watch" or self.run is None or self.origins):
            raise ValueError("a token for pooled results has the role watch, one run, and no origins")
        return self

    @property
    def is_of_command(self) -> bool:
        """Whether a command created this token for itself, rather than an operator for clients."""
        return self.role == "admin" and self.note == COMMAND_NOTE

    @property
    def holder(self) -> str:
        """Whom the token is for, in words."""
        names = {"site": self.site, "helper": self.helper, "researcher": self.researcher}
        named = (f"the {kind} {name}" for kind, name in names.items() if name)
        limit = f" for {self.only}" if self.only else ""
        if self.only and self.run:
            limit += f" of the run {self.run}"
        return next(named, f"somebody with the role {self.role}{limit}")

    def state(self, now: datetime) -> Literal["valid", "revoked", "expired"]:
        """Return whether the token is valid, or what has ended it."""
        if self.revoked is not None:
            return "revoked"
        if self.expires is not None and self.expires <= now:
            return "expired"
        return "valid"

    def ended(self, now: datetime) -> str | None:
        """Return why the token is no longer valid, or ``None`` if it is."""
        return TOKEN_ENDS.get(self.state(now))


def new_token(
    role: TokenRole,
    *,
    helper: str | None = None,
    site: str | None = None,
    researcher: str | None = None,
    run: str | None = None,
    origins: tuple[str, ...] = (),
    only: Purpose | None = None,
    note: str = "",
    limits: TokenLimits | None = None,
    expires: datetime | None = None,
) -> tuple[str, TokenRecord]:
    """Create a join token, for all runs or only for ``run``.

    Returns:
        The token, which is not stored and cannot be shown again, and the record to store.
    """
    token_id = secrets.token_hex(_ID_BYTES)
    mark = _RESEARCH_MARK if researcher else ""
    token = f"{_PREFIX}_{token_id}_{mark}{secrets.token_urlsafe(_SECRET_BYTES)}"
    record = TokenRecord(
        id=token_id,
        role=role,
        helper=helper,
        site=site,
        researcher=researcher,
        run=run,
        origins=origins,
        only=only,
        sha256=digest_of(token),
        note=note,
        limits=limits or TokenLimits(),
        created=datetime.now(UTC),
        expires=expires,
    )
    return token, record


def is_of_researcher(token: str) -> bool:
    """Return whether a token has the form of a researcher's."""
    return token.startswith(f"{_PREFIX}_{id_of(token)}_{_RESEARCH_MARK}")


def operators_token(password: str) -> str:
    """Derive the operator's admin token from the operator's broker password. The token does not reveal the password."""
    return hmac.digest(password.encode(), b"fedbus page", "sha256").hex()


def own_helpers_token(password: str) -> str:
    """Derive the token of the operator's helper from the gateway's broker password, which it does not reveal."""
    return hmac.digest(password.encode(), b"fedbus helper", "sha256").hex()


def digest_of(token: str) -> str:
    """Return the SHA-256 of a token in hex."""
    return hashlib.sha256(token.encode()).hexdigest()


def id_of(token: str) -> str:
    """Return the id in a token, or an empty string. The id does not prove that the token is genuine."""
    parts = token.split("_", 2)
    return parts[1] if len(parts) == 3 and parts[0] == _PREFIX else ""
