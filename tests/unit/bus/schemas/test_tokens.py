"""The records of tokens, and the invitations that follow from them."""

from __future__ import annotations

import hashlib
from datetime import timedelta
from typing import Any

import pytest
from pydantic import ValidationError

from fedbus.bus.schemas import tokens
from fedbus.bus.schemas.invitations import expired_sites, invited_sites
from fedbus.bus.schemas.tokens import TokenLimits, TokenRecord, new_token
from tests.support.builders import START

PAGES = ("https://shop.example",)
SECOND = timedelta(seconds=1)


@pytest.mark.parametrize(
    "fields",
    [
        {"role": "help", "helper": "notary"},
        {"role": "site", "site": "north", "note": "by post", "expires": START},
        {"role": "research", "researcher": "ada"},
        {"role": "train", "run": "one", "origins": PAGES, "limits": TokenLimits(clients=3)},
        {"role": "train", "only": "training"},
        {"role": "watch", "run": "one", "only": "pooled results"},
    ],
)
def test_a_stored_record_keeps_every_limit_and_only_the_hash_of_the_secret(fields: dict[str, Any]) -> None:
    token, record = new_token(**fields)
    text = record.model_dump_json()
    stored = TokenRecord.model_validate_json(text)
    assert {name: getattr(stored, name) for name in fields} == fields
    assert (stored.id, stored.sha256) == (tokens.id_of(token), hashlib.sha256(token.encode()).hexdigest())
    assert token[-20:] not in text
    assert tokens.is_of_researcher(token) == (fields["role"] == "research")


@pytest.mark.parametrize(
    "fields",
    [
        *({"role": role} for role in ("help", "site", "research")),
        *({"role": "train", name: "north"} for name in ("helper", "site", "researcher")),
        {"role": "admin", "run": "one"},
        {"role": "train", "origins": PAGES},
        {"role": "watch", "only": "training"},
        {"role": "train", "only": "training", "run": "one"},
        {"role": "train", "only": "pooled results", "run": "one"},
        {"role": "watch", "only": "pooled results"},
        {"role": "watch", "only": "pooled results", "run": "one", "origins": PAGES},
    ],
)
def test_a_limit_that_does_not_fit_the_role_is_refused(fields: dict[str, Any]) -> None:
    with pytest.raises(ValidationError):
        new_token(**fields)


def test_derived_tokens_differ_by_purpose_and_password() -> None:
    derivations = (tokens.operators_token, tokens.own_helpers_token)
    assert len({derive(password) for derive in derivations for password in "ab"}) == 4


def test_any_valid_token_invites_a_site_and_only_the_newest_one_can_have_expired() -> None:
    def invitation(site: str, age_s: int, **end: object) -> TokenRecord:
        return new_token("site", site=site)[1].model_copy(update={"created": START - age_s * SECOND, **end})

    records = [
        invitation("renewed", 1, expires=START + SECOND),
        invitation("renewed", 2, expires=START),
        invitation("expired", 1, expires=START),
        invitation("expired", 2, revoked=START),
        invitation("revoked", 1, expires=START, revoked=START),
        invitation("revoked", 2, expires=START),
        new_token("train", expires=START)[1],
    ]
    assert [*invited_sites(records, START).items()] == [("expired", False), ("renewed", True), ("revoked", False)]
    assert expired_sites(records, START) == {"expired"}
