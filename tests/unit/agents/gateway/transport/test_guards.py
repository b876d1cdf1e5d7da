"""What the gateway's guards let through to a path. Requests are calls of an application, without sockets."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, NamedTuple

import pytest
from starlette.datastructures import Headers
from starlette.requests import Request
from starlette.responses import PlainTextResponse
from starlette.routing import Route
from starlette.types import ASGIApp, Message

from fedbus.agents.core.client_protocol.rights import RunScope
from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.agents.gateway.transport.access import MAX_SITE_STREAMS, Access, aborted_with_token, public
from fedbus.agents.gateway.transport.cross_origin import CrossOrigin, OriginRule
from fedbus.agents.gateway.transport.host_guard import HostGuard, own_names
from fedbus.agents.gateway.transport.security_headers import headers_for
from fedbus.agents.runtime.request_body import Body, InvalidRequestError, read_body
from fedbus.agents.runtime.response_headers import WithHeaders
from fedbus.bus.schemas.tokens import TokenRole, new_token, operators_token
from tests.support.builders import START

SHOP, BLOG = "https://shop.example", "https://blog.example"
ALLOWED = "access-control-allow-origin"
PREFLIGHT = {"origin": SHOP, "access-control-request-method": "GET"}


class Answer(NamedTuple):
    status: int
    headers: Headers


async def _served(*request: Any) -> None:
    await PlainTextResponse("served")(*request)


async def _ask(app: ASGIApp, line: str, headers: Mapping[str, str] | None = None, **scope: Any) -> Answer:
    sent: list[Message] = []

    async def receive() -> Message:
        return {"type": "http.request"}

    async def send(message: Message) -> None:
        sent.append(message)

    method, path = line.split()
    raw = Headers({"host": "localhost:8080", **(headers or {})}).raw
    await app(
        {"type": "http", "method": method, "path": path, "headers": raw, "path_params": {}} | scope, receive, send
    )
    return Answer(sent[0]["status"], Headers(raw=sent[0]["headers"]))


def _access(**settings: Any) -> Access:
    async def scope_of(run: str) -> RunScope | None:
        return RunScope(run, ("north",) if run == "study" else (), (), None)

    return Access(GatewaySettings(**settings), scope_of)


def _bearer(access: Access, role: TokenRole, **limits: Any) -> dict[str, str]:
    token, record = new_token(role, **limits)
    access.table.learn(record, START)
    access.origins.learn(record)
    return {"authorization": f"Bearer {token}"}


@pytest.mark.parametrize(
    ("line", "headers", "while_open", "with_tokens"),
    [
        ("GET /runs", {}, 200, 200),
        ("HEAD /runs", {"host": "LAB.example.:8080"}, 200, 200),
        ("GET /runs", {"host": "192.0.2.1:8080"}, 200, 200),
        ("GET /runs", {"host": "[2001:db8::1]:8080"}, 200, 200),
        ("GET /runs", {"host": "other.example"}, 421, 200),
        ("GET /runs", {"host": "localhost.other.example"}, 421, 200),
        ("GET /runs", {"Host": "localhost"}, 421, 421),
        *(("GET /runs", {name: "proxy"}, 401, 200) for name in ("forwarded", "via", "x-forwarded-for", "x-real-ip")),
        ("GET /runs", {"origin": SHOP}, 200, 200),
        ("POST /start", {"origin": SHOP}, 403, 200),
        ("POST /start", {"origin": "http://localhost:8081"}, 403, 200),
        ("POST /start", {"origin": "http://localhost:8080", "content-length": "0"}, 200, 200),
        ("POST /start", {"origin": "https://localhost:8080", "transfer-encoding": "chunked"}, 200, 200),
        ("POST /start", {"content-length": "0", "transfer-encoding": "chunked"}, 400, 400),
        ("POST /started", {}, 405, 405),
        ("DELETE /start", {}, 405, 405),
        ("OPTIONS /runs", PREFLIGHT, 200, 200),
        ("DELETE /runs", PREFLIGHT, 405, 405),
        ("OPTIONS /runs", {"access-control-request-method": "GET"}, 405, 405),
        ("OPTIONS /start", PREFLIGHT | {"access-control-request-method": "POST"}, 405, 405),
    ],
)
async def test_a_gateway_without_tokens_serves_only_its_own_machine(
    line: str, headers: dict[str, str], while_open: int, with_tokens: int
) -> None:
    names = own_names("127.0.0.1", ["Lab.example:443"])
    guards = [HostGuard(_served, names, [re.compile("/start")], is_open=is_open) for is_open in (lambda: True, bool)]
    assert [(await _ask(guard, line, headers)).status for guard in guards] == [while_open, with_tokens]


@pytest.mark.parametrize(
    ("listed", "is_open", "line", "status", "is_readable"),
    [
        (SHOP, True, "GET /runs", 200, True),
        (SHOP, False, "GET /runs/one/events", 200, True),
        (SHOP, False, "OPTIONS /objects/a", 200, True),
        (SHOP, False, "GET /runs/one/report", 200, False),
        (SHOP, False, "OPTIONS /runs/one/report", 403, False),
        (SHOP, False, "POST /runs", 200, False),
        (BLOG, False, "GET /runs", 200, False),
        (BLOG, False, "OPTIONS /runs", 403, False),
        (BLOG, False, "OPTIONS /package", 200, True),
        ("*", False, "GET /runs", 200, True),
        ("*", True, "GET /runs", 200, False),
    ],
)
async def test_a_page_reads_only_the_paths_of_clients_and_only_if_its_origin_is_allowed(
    listed: str, is_open: bool, line: str, status: int, is_readable: bool
) -> None:
    app = CrossOrigin(_served, OriginRule({listed}, is_open=lambda: is_open), "/package".__eq__)
    answer = await _ask(app, line, PREFLIGHT)
    assert (answer.status, answer.headers.get(ALLOWED)) == (status, SHOP if is_readable else None)


async def test_an_origin_is_allowed_until_its_last_token_ends() -> None:
    rule = OriginRule((), is_open=lambda: False)
    app = CrossOrigin(_served, rule, lambda _: False)
    records = [new_token("train", run="one", origins=(BLOG, SHOP))[1] for _ in range(2)]
    seen = []
    for record in (*records, *(record.model_copy(update={"revoked": START}) for record in records)):
        rule.learn(record)
        headers = (await _ask(app, "GET /runs", {"origin": SHOP})).headers
        seen.append((headers.get(ALLOWED), headers.get("cache-control")))
    assert seen == [(SHOP, None)] * 3 + [(None, "no-store")]


async def test_a_page_uses_only_a_token_that_names_it() -> None:
    access = _access()
    bearers = [_bearer(access, "train", run="one", origins=(origin,)) for origin in (SHOP, BLOG)]
    bearers.append(_bearer(access, "admin"))
    app = CrossOrigin(access.guard("list", _served), access.origins, lambda _: False)
    assert [(await _ask(app, "GET /runs", bearer | {"origin": SHOP})).status for bearer in bearers] == [200, 403, 403]
    assert [(await _ask(app, "GET /runs", bearer)).status for bearer in bearers] == [200, 200, 200]


async def test_a_path_needs_the_right_and_the_run_and_no_shared_cache_keeps_its_answer() -> None:
    access = _access(operator_password="secret")
    cases = [
        ({}, [401, 401, 401]),
        ({"authorization": f"Basic {operators_token('secret')}"}, [401, 401, 401]),
        ({"authorization": f"bearer  {operators_token('secret')}"}, [200, 200, 200]),
        (_bearer(access, "watch"), [403, 403, 403]),
        (_bearer(access, "train"), [200, 200, 404]),
        (_bearer(access, "train", run="one"), [200, 403, 403]),
        (_bearer(access, "site", site="north"), [404, 404, 200]),
    ]
    app = access.guard("models", _served)
    for bearer, statuses in cases:
        answers = [await _ask(app, "GET /", bearer, path_params={"run": run}) for run in ("one", "two", "study")]
        assert [status for status, _ in answers] == statuses
        for status, headers in answers:
            assert (headers["cache-control"], headers["vary"]) == ("private, no-cache", "Authorization")
            assert ("www-authenticate" in headers) == (status == 401)


async def test_a_route_without_a_rule_is_for_administrators() -> None:
    access = _access()
    routes = [Route("/", PlainTextResponse("")) for _ in range(2)] + [Route("/", access.guard("list", _served))]
    for route in routes[1:]:
        public(route)
    access.guard_the_rest(routes)
    bearers = [{}, _bearer(access, "train"), _bearer(access, "admin")]
    statuses = [[(await _ask(route.app, "GET /", bearer)).status for bearer in bearers] for route in routes]
    assert statuses == [[401, 403, 200], [200, 200, 200], [401, 200, 200]]


async def test_only_wrong_tokens_block_their_address_and_a_long_token_still_works_there() -> None:
    access = _access(join_token="short", max_failures=2)
    short, wrong = {"authorization": "Bearer short"}, {"authorization": "Bearer wrong"}
    low, long = _bearer(access, "watch"), _bearer(access, "train")
    app = access.guard("models", _served)
    steps = [({}, 401), (low, 403), (wrong, 401), (short, 200), (wrong, 401), (short, 429), (wrong, 429), (long, 200)]
    for bearer, status in steps:
        assert (await _ask(app, "GET /", bearer, client=("192.0.2.1", 1))).status == status
    assert (await _ask(app, "GET /", short, client=("192.0.2.2", 1))).status == 200


@pytest.mark.parametrize(("limits", "status"), [({"role": "site", "site": "north"}, 429), ({"role": "train"}, 200)])
async def test_only_sites_have_a_limit_on_their_open_downloads(limits: dict[str, Any], status: int) -> None:
    access = _access()
    bearer = _bearer(access, **limits)
    grant = await access.check(bearer["authorization"].removeprefix("Bearer "), "models", "")
    app = access.guard("models", aborted_with_token(_served))
    grant.on_end.update(lambda _: None for _ in range(MAX_SITE_STREAMS - 1))
    assert [(await _ask(app, "GET /", bearer)).status for _ in range(2)] == [200, 200]
    grant.on_end.add(lambda _: None)
    assert (await _ask(app, "GET /", bearer)).status == status


async def test_only_public_paths_are_open_to_every_page_and_a_paths_own_caching_stays() -> None:
    def headers_around(app: ASGIApp) -> ASGIApp:
        return WithHeaders(app, headers_for(GatewaySettings(hsts_s=60)), "/package".__eq__)

    cached = PlainTextResponse("", headers={"cache-control": "immutable"})
    answers = [await _ask(headers_around(_served), "GET /runs"), await _ask(headers_around(cached), "GET /package")]
    names = (ALLOWED, "cross-origin-resource-policy", "cache-control", "strict-transport-security")
    assert [[headers.get(name) for name in names] for _, headers in answers] == [
        [None, "same-origin", "no-cache", None],
        ["*", "cross-origin", "immutable", None],
    ]


async def test_a_body_needs_its_type_its_fields_and_at_most_the_limit_in_all_its_parts() -> None:
    class Order(Body):
        n: int

    async def read(content_type: str, *parts: bytes) -> Order:
        waiting = list(parts)

        async def receive() -> Message:
            return {"type": "http.request", "body": waiting.pop(0), "more_body": bool(waiting)}

        request = Request({"type": "http", "headers": Headers({"content-type": content_type}).raw}, receive)
        return await read_body(request, Order, limit=13)

    assert await read("application/json ; charset=utf-8", b'{"n":', b"1234567}") == Order(n=1234567)
    for refused in (
        ("application/json", b'{"n":', b"12345678}"),
        ("application/json", b'{"n":1,"m":2}'),
        ("text/plain", b'{"n":1}'),
    ):
        with pytest.raises(InvalidRequestError):
            await read(*refused)
