"""Who may connect: the limits of a gateway, of tokens and of addresses, bans, and the one seat of a site."""

from __future__ import annotations

import random
from collections import Counter

import pytest

from fedbus.agents.core.client_protocol.client_registry import ClientRegistry
from fedbus.agents.core.client_protocol.grants import AccessRefusedError, Grant
from fedbus.agents.core.client_protocol.limits import Limits
from fedbus.agents.core.client_protocol.messages import Hello, ProtocolError
from fedbus.agents.core.client_protocol.seats import KEPT_S, Seats
from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from tests.unit.agents.core.client_protocol.conftest import NOW, Driver


class Registry(ClientRegistry):
    def __init__(self, **limits: float) -> None:
        super().__init__(Limits.model_validate(limits))
        self._presence = Driver().core.presence

    def refusal(self, name: str, grant: Grant, address: str = "home", now: float = NOW) -> str | None:
        """Connect a client, and return the code of its refusal, if any."""
        try:
            self.admit(
                self._presence.connected(address),
                Hello(protocol=PROTOCOL_VERSION, client=name, engine="test"),
                grant,
                now,
            )
        except ProtocolError as error:
            return error.code
        return None


def test_a_client_is_admitted_exactly_if_all_limits_hold_once_it_has_replaced_its_namesake() -> None:
    registry, chance = Registry(max_clients=6, max_address_clients=2), random.Random(0)
    grants = [Grant("lab", "train", max_clients=3), *(Grant(run, "train", run=run) for run in ("shop", "blog"))]
    connected: dict[str, tuple[Grant, str]] = {}
    refusals = Counter[str]()
    for _ in range(600):
        name, grant, address = chance.choice("abcdefgh"), chance.choice(grants), chance.choice(("home", "work"))
        older = registry.get(name)
        if older and chance.random() < 0.3:
            assert (registry.remove(older), registry.remove(older)) == (True, False)
            del connected[name]
            continue
        after = [*(connected | {name: (grant, address)}).values()]
        broken = {
            "gateway": len(after) > 6,
            "public share": sum(each.run is not None for each, _ in after) > 4,
            "address": grant.run is not None and after.count((grant, address)) > 2,
            "token": sum(each is grants[0] for each, _ in after) > 3,
        }
        assert bool(registry.refusal(name, grant, address)) == any(broken.values())
        refusals.update(limit for limit in broken if broken[limit] and sum(broken.values()) == 1)
        if not any(broken.values()):
            connected[name] = grant, address
            assert older is None or not registry.remove(older)
        assert Counter({each.name: each.clients for each in grants}) == Counter(
            each.name for each, _ in connected.values()
        )
    assert len(refusals) == len(broken)


def test_a_ban_ends_after_its_time_and_returns_with_the_next_rejection_unless_an_update_was_good() -> None:
    registry, lab = Registry(max_rejections=2, max_address_rejections=99, ban_s=30), Grant("lab", "train")
    assert [registry.count_rejection("a", "lab", "home", now) for now in (0, 10)] == [False, True]
    assert [registry.refusal("a", lab, "work", now) for now in (39.9, 40)] == ["shut_out", None]
    assert registry.count_rejection("a", "lab", "home", 50)
    assert registry.refusal("b", lab, now=50) is None
    registry.forgive("a", "lab", "home")
    assert not registry.count_rejection("a", "lab", "home", 90)


def test_new_names_do_not_escape_a_ban_and_a_good_update_forgives_half_of_an_address() -> None:
    registry, lab = Registry(max_rejections=99, max_address_rejections=5, ban_s=30), Grant("lab", "train")
    assert [registry.count_rejection(name, "lab", "home", NOW) for name in "abcde"] == [False] * 4 + [True]
    assert registry.refusal("f", lab) == "shut_out"
    assert registry.refusal("f", lab, "work") is registry.refusal("f", Grant("other", "train")) is None
    registry.forgive("f", "lab", "home")
    assert [registry.count_rejection(name, "lab", "home", NOW) for name in "ghi"] == [False, False, True]


def test_one_process_has_the_seat_of_a_token_at_all_gateways_until_it_is_no_longer_reported() -> None:
    registry = Registry()
    first, renewed = (Grant("site-bern", "site", site="bern", token_id=token) for token in ("first", "renewed"))
    registry.refusal("tab", Grant("lab", "train"))
    registry.refusal("bern", first)
    session = registry.get("bern")
    session.process, session.last_frame_at = "one", NOW - 7
    here, elsewhere = Seats(registry), Seats(Registry())
    assert [seat.token for seat in here.report(NOW)] == ["first"]
    elsewhere.hear(here.report(NOW), 500)

    for seats, now, heard_at in ((here, NOW + 99, NOW - 7), (elsewhere, 500 + KEPT_S - 0.01, 493)):
        assert seats.holder(first, now) == ("one", heard_at)
        seats.check_socket(first, "one", now)
        seats.check_socket(renewed, "two", now)
        with pytest.raises(AccessRefusedError):
            seats.check_socket(first, "two", now)
    elsewhere.check_socket(first, "two", 500 + KEPT_S)
    # Sites of earlier versions have no ID, so two of them cannot be told apart.
    session.process = ""
    with pytest.raises(AccessRefusedError):
        here.check_socket(first, "", NOW)
