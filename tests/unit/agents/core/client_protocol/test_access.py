"""Join tokens, their roles and limits, rate limits, and protection from guessing."""

from __future__ import annotations

from contextlib import ExitStack, suppress
from datetime import UTC, datetime, timedelta

import pytest
from hypothesis import given
from hypothesis import strategies as st

from fedbus.agents.core.client_protocol import rate_limits
from fedbus.agents.core.client_protocol.access import UNGUESSABLE_LENGTH, AccessTable
from fedbus.agents.core.client_protocol.grants import JOIN, OPEN, OPERATOR, ROLES, AccessRefusedError, Grant
from fedbus.agents.core.client_protocol.rate_limits import BURST_S, TokenBucket, WrongTokens
from fedbus.agents.core.client_protocol.rights import Kind
from fedbus.bus.schemas.tokens import COMMAND_NOTE, Role, TokenLimits, TokenRecord, digest_of, id_of, new_token

NOW = datetime(2026, 1, 1, tzinfo=UTC)


def table(*records: TokenRecord, join_token: str = "", open_without: bool = False) -> AccessTable:
    created = AccessTable(join_token, open_without=open_without)
    created.update(records, NOW)
    return created


def refusal_code(access_table: AccessTable, token: str, kind: Kind = "list", now: datetime = NOW) -> str:
    with pytest.raises(AccessRefusedError) as caught:
        access_table.check(token, kind, now)
    return caught.value.code


def test_the_token_of_a_command_does_not_lock_out_clients() -> None:
    token, record = new_token("admin", note=COMMAND_NOTE)
    known = table(record, open_without=True)
    revoked = record.model_copy(update={"revoked": NOW})
    known.check("", "tasks", NOW).on_end.add((reasons := list[str]()).append)
    for records in ([record], [revoked]):
        known.update(records, NOW)
        assert known.check("", "tasks", NOW).name == OPEN
        assert known.check(token, "administration", NOW).name == OPEN
    assert reasons == []
    known.update([revoked, new_token("train")[1]], NOW)
    assert refusal_code(known, "") == "token"


def test_a_record_does_not_contain_the_secret() -> None:
    token, record = new_token("train", note="lab")
    assert id_of(token) == record.id
    secret = token.split("_", 2)[2]
    assert len(secret) >= 43
    assert secret not in record.model_dump_json()
    assert record.sha256 == digest_of(token)


@pytest.mark.parametrize("role", ROLES)
@pytest.mark.parametrize("required", ROLES)
def test_a_role_includes_the_lower_ones(role: Role, required: Role) -> None:
    token, record = new_token(role)
    kinds: dict[Role, Kind] = {"watch": "list", "train": "tasks", "admin": "administration"}
    if ROLES.index(role) >= ROLES.index(required):
        assert table(record).check(token, kinds[required], NOW).role == role
    else:
        assert refusal_code(table(record), token, kinds[required]) == "role"


@pytest.mark.parametrize("text", ["", "x", "fb_", "fb__", "fb_000000000000_x"])
def test_malformed_tokens_are_refused(text: str) -> None:
    assert refusal_code(table(new_token("admin")[1]), text) == "token"


@given(st.integers(0, 60), st.characters(codec="ascii"))
def test_a_token_with_one_changed_character_is_refused(at: int, instead: str) -> None:
    token, record = new_token("admin")
    forged = token[:at] + instead + token[at + 1 :]
    if forged != token:
        assert refusal_code(table(record), forged) == "token"


def test_a_token_expires_at_its_time_and_not_before() -> None:
    token, record = new_token("train", expires=NOW + timedelta(seconds=10))
    known = table(record)
    assert known.check(token, "tasks", NOW + timedelta(seconds=9.999)).name == record.id
    assert refusal_code(known, token, "tasks", NOW + timedelta(seconds=10)) == "token"


def test_only_the_connections_of_a_token_are_notified_of_its_end() -> None:
    (one, first), (two, second) = new_token("train"), new_token("train", expires=NOW + timedelta(seconds=5))
    known, reasons = table(first, second), list[str]()
    known.check(one, "tasks", NOW).on_end.add(lambda reason: reasons.append(f"first: {reason}"))
    with known.check(two, "tasks", NOW).notifying(lambda reason: reasons.append(f"second: {reason}")):
        known.expire(NOW + timedelta(seconds=4.9))
        assert reasons == []
        known.expire(NOW + timedelta(seconds=5))
        assert reasons == ["second: the token has expired"]
    known.update([first.model_copy(update={"revoked": NOW}), second], NOW)
    assert reasons[1:] == ["first: the token is revoked"]
    assert refusal_code(known, one) == "token"


def test_a_token_ends_if_its_record_disappears() -> None:
    token, record = new_token("train")
    known, reasons = table(record), list[str]()
    known.check(token, "tasks", NOW).on_end.add(reasons.append)
    known.update([], NOW)
    assert reasons == ["the token does not exist any more"]


def test_all_clients_of_a_token_count_towards_its_limit() -> None:
    token, record = new_token("train", limits=TokenLimits(clients=2))
    known = table(record)
    grants = [known.check(token, "tasks", NOW) for _ in range(3)]
    grants[0].enter()
    grants[1].enter()
    with pytest.raises(AccessRefusedError) as caught:
        grants[2].enter()
    assert caught.value.code == "token_full"
    grants[0].leave()
    grants[2].enter()


def test_the_join_token_allows_training_but_not_administration() -> None:
    known = table(join_token="secret")
    assert known.check("secret", "tasks", NOW).name == JOIN
    assert refusal_code(known, "secret", "administration") == "role"
    assert refusal_code(known, "Secret") == "token"
    assert refusal_code(known, "") == "token"


def test_a_gateway_without_tokens_is_open_only_if_that_is_allowed() -> None:
    assert refusal_code(table(), "") == "token"
    assert table(open_without=True).check("", "administration", NOW).name == OPEN
    assert refusal_code(table(join_token="secret", open_without=True), "") == "token"


def test_the_first_token_closes_an_open_gateway_even_if_it_is_revoked() -> None:
    known, reasons = table(open_without=True), list[str]()
    known.check("", "tasks", NOW).on_end.add(reasons.append)
    _, record = new_token("watch")
    known.update([record.model_copy(update={"revoked": NOW})], NOW)
    assert reasons == ["a join token is required now"]
    assert not known.is_open
    assert refusal_code(known, "") == "token"


def test_each_fixed_token_has_its_own_grant_and_an_empty_one_has_none() -> None:
    known = AccessTable("join", open_without=False, operators_token="operate", helpers_token="help")
    grants = [known.check(token, "outline", NOW) for token in ("join", "operate", "help")]
    assert [(grant.name, grant.role, grant.helper) for grant in grants] == [
        (JOIN, "train", None),
        (OPERATOR, "admin", None),
        ("own", "help", "own"),
    ]
    assert refusal_code(known, "") == refusal_code(known, "other") == "token"
    open_gateway = AccessTable("", open_without=True, helpers_token="help")
    assert [open_gateway.check(token, "helper paths", NOW).helper for token in ("help", "")] == ["own", None]


def test_only_a_guessable_join_token_is_refused_after_many_failures() -> None:
    short, long = "x" * (UNGUESSABLE_LENGTH - 1), "x" * UNGUESSABLE_LENGTH
    token, record = new_token("train")
    with pytest.raises(AccessRefusedError):
        table(join_token=short).check(short, "tasks", NOW, after_failures=True)
    assert table(join_token=long).check(long, "tasks", NOW, after_failures=True).name == JOIN
    assert table(record, join_token=short).check(token, "tasks", NOW, after_failures=True).name == record.id


def test_a_learned_token_outlasts_an_older_list_but_not_its_revocation_or_removal() -> None:
    token, record = new_token("train")
    known = table(open_without=True)
    reasons = list[str]()
    known.check("", "tasks", NOW).on_end.add(reasons.append)
    assert [known.is_unknown(text) for text in (token, "no token")] == [True, False]
    known.learn(record, NOW)
    assert len(reasons) == 1
    known.update([], NOW)
    grant = known.check(token, "tasks", NOW)
    assert (grant.name, known.is_unknown(token)) == (record.id, False)

    known.update([record.model_copy(update={"revoked": NOW})], NOW)
    known.learn(record, NOW)
    assert grant.end_reason
    assert refusal_code(known, token) == "token"
    known.update([new_token("watch")[1]], NOW)
    assert refusal_code(known, token) == "token"


def test_an_end_is_reported_once_and_only_to_open_connections() -> None:
    token, record = new_token("train")
    known, to_closed, to_open = table(record), list[str](), list[str]()
    grant = known.check(token, "tasks", NOW)
    with grant.notifying(to_closed.append):
        pass
    with grant.notifying(to_open.append):
        known.update([], NOW)
        known.expire(NOW)
    assert (to_closed, to_open) == ([], [grant.end_reason])


@pytest.mark.parametrize(("run", "admitted"), [(None, "aaab"), ("shop", "aabb")])
def test_feeds_are_limited_and_one_address_gets_half_of_those_of_a_public_token(run: str | None, admitted: str) -> None:
    grant = Grant("x", "watch", run=run)
    for _ in range(2):
        opened = ""
        with ExitStack() as feeds:
            for address in "aaabbc":
                with suppress(AccessRefusedError):
                    feeds.enter_context(grant.open_feed(4, address))
                    opened += address
        assert (opened, dict(grant.feeds)) == (admitted, {})


def test_a_token_bucket_allows_a_burst_and_then_only_its_rate() -> None:
    bucket = TokenBucket(10.0)
    assert [bucket.delay(1, 0.0) for _ in range(int(10 * BURST_S))] == pytest.approx([0.0] * int(10 * BURST_S))
    assert bucket.delay(1, 0.0) == pytest.approx(0.1)
    assert bucket.delay(1, 0.1) == pytest.approx(0.1)
    assert bucket.delay(5, 100.0) == 0.0


@given(st.lists(st.floats(0.1, 50), min_size=1, max_size=60), st.floats(1, 100))
def test_a_caller_that_waits_never_exceeds_the_rate_and_a_burst(costs: list[float], rate: float) -> None:
    bucket, now, taken = TokenBucket(rate), 1.0, 0.0
    for cost in costs:
        taken += cost
        now += bucket.delay(cost, now)
        assert taken <= rate * (now - 1.0 + BURST_S) * (1 + 1e-9)


def test_without_a_rate_there_is_no_delay() -> None:
    assert TokenBucket(None).delay(1e15, 0.0) == 0.0


def test_an_address_is_blocked_for_a_minute_after_too_many_failures() -> None:
    failures = WrongTokens(3)
    for second in (0.0, 1.0):
        failures.count("a", second)
    assert failures.wait_s("a", 1.0) == 0.0
    failures.count("a", 2.0)
    assert failures.wait_s("a", 2.0) == 58.0
    assert failures.wait_s("b", 2.0) == 0.0
    assert failures.wait_s("a", 60.0) == 0.0
    failures.count("a", 60.0)
    assert failures.wait_s("a", 60.0) == 0.0
    failures.count("a", 70.0)
    assert failures.wait_s("a", 70.0) == 0.0
    failures.count("a", 119.0)
    assert failures.wait_s("a", 119.0) == 1.0


def test_a_limited_number_of_addresses_is_remembered(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rate_limits, "FAILURES_REMEMBERED", 3)
    failures = WrongTokens(1)
    for address in "abcd":
        failures.count(address, 0.0)
    assert [failures.wait_s(address, 0.0) > 0 for address in "abcd"] == [False, True, True, True]


def test_a_grant_without_a_limit_counts_its_clients() -> None:
    grant = Grant("x", "train")
    for _ in range(5):
        grant.enter()
    grant.leave()
    assert grant.clients == 4


def test_a_grant_names_its_holder_and_that_of_a_site_keeps_its_name_with_a_new_token() -> None:
    made = [
        new_token("site", site="bern"),
        new_token("site", site="bern"),
        new_token("research", researcher="ada"),
        new_token("help", helper="north"),
        new_token("train"),
    ]
    tokens, records = zip(*made, strict=True)
    grants = [table(*records).check(token, "outline", NOW) for token in tokens]
    ids = [record.id for record in records]
    assert [grant.token for grant in grants] == ids
    assert [grant.name for grant in grants] == ["site-bern", "site-bern", *ids[2:]]
    for grant, holder in zip(grants, ("bern", "bern", "ada", "north", ids[-1]), strict=True):
        assert holder in grant.person
