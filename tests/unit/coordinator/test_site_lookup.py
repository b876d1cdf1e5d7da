"""A run names only sites with a valid invitation."""

from __future__ import annotations

from datetime import timedelta
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from fedbus.agents.core.schemas.real_users import SiteState
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.bus.schemas.tokens import TokenRecord
from fedbus.coordinator.site_lookup import awaited_approvals, invited_names, without_summaries
from tests.support.builders import START

TOKENS = [
    {"site": "oslo"},
    {"site": "bern", "revoked": START},
    {"site": "bern"},
    {"site": "lyon", "revoked": START},
    {"site": "rome", "expires": START},
    {},
]


def bus_with(tokens: list[dict]) -> SimpleNamespace:
    records = [TokenRecord.model_construct(created=START - timedelta(days=1), **fields) for fields in tokens]
    return SimpleNamespace(tokens=SimpleNamespace(all=AsyncMock(return_value=records)))


@pytest.mark.parametrize("written", ["all", " oslo, bern,", ["oslo", "bern,oslo"], ("all", "bern")])
async def test_sites_come_once_each_and_sorted(written: object) -> None:
    assert await invited_names(bus_with(TOKENS), written) == ("bern", "oslo")
    assert await invited_names(bus_with(TOKENS), "oslo") == ("oslo",)


@pytest.mark.parametrize(
    ("written", "reason"),
    [
        ("all,lyon", "'lyon'.*revoked"),
        ("bern,rome", "'rome'.*expired"),
        ("ulm", "'ulm'.*not invited"),
        (",", "no site"),
    ],
)
async def test_no_chosen_site_is_silently_left_out(written: str, reason: str) -> None:
    with pytest.raises(WrongUsageError, match=reason):
        await invited_names(bus_with(TOKENS), written)


@pytest.mark.parametrize(
    ("runs", "studies", "suggests_a_run"),
    [
        ({}, "none", True),
        ({"declined": 1}, "1 refused", True),
        ({"joined": 1}, "1 open", False),
        ({"undecided": 2}, "2 to decide", False),
    ],
)
def test_only_a_site_without_an_open_run_gets_the_command_for_one(
    runs: dict[str, int], studies: str, suggests_a_run: bool
) -> None:
    state = SiteState(site="bern", state="connected", **runs)
    assert state.studies_in_words == studies
    assert ("run start" in " ".join(without_summaries([state]))) == suggests_a_run


def test_only_invited_sites_that_have_not_decided_are_awaited() -> None:
    states = [
        SiteState(site="bern", state="connected", withheld="undecided"),
        SiteState(site="lyon", state="away", withheld="declined", undecided=2),
        SiteState(site="oslo", state="revoked", withheld="undecided", undecided=1),
        SiteState(site="rome", state="connected", declined=1),
    ]
    named = [[state.site for state in states if state.site in line] for line in awaited_approvals(states)]
    assert named == [["bern"], ["lyon"]]
