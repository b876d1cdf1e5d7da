"""A broker does not reply to a denied request. It names the subject in a separate error."""

from collections.abc import Awaitable, Callable

import nats.errors
import pytest
from nats.aio.client import Client

from fedbus.bus.broker.connect import Connector
from fedbus.bus.broker.connection import BrokerConnection
from fedbus.bus.broker.settings import BusSettings
from fedbus.bus.errors import BrokerOutdatedError, PermissionDeniedError
from fedbus.bus.schemas.subjects import EVENT_STREAM

INFO = f"$JS.API.STREAM.INFO.{EVENT_STREAM}"
Request = Callable[[str, str, str], Awaitable[int]]


@pytest.fixture
def retries_of(monkeypatch: pytest.MonkeyPatch) -> Request:
    """Return a function that makes a request whose first attempt gets a denial instead of a reply."""
    callbacks = {}

    async def connect(_: Connector, **options: object) -> None:
        callbacks.update(options)

    async def publish(*_: object) -> None:
        pass

    monkeypatch.setattr(Connector, "connect", connect)
    monkeypatch.setattr(Client, "publish", publish)

    async def request(user: str, subject: str, denial: str) -> int:
        connection = BrokerConnection(lambda: BusSettings(user=user, password="secret"))
        await connection.open(name="test", wait_s=1, on_waiting=None)

        async def attempt() -> int:
            await connection.nc.publish(subject)
            if connection.retries:
                return connection.retries
            # nats-py converts the error to lower case.
            await callbacks["error_cb"](nats.errors.Error(f"nats: Permissions Violation for {denial}".lower()))
            raise nats.errors.TimeoutError

        return await connection.persist(attempt)

    return request


@pytest.mark.parametrize("subject", [INFO, "lower.case"])
async def test_a_denied_request_fails_with_its_subject(retries_of: Request, subject: str) -> None:
    with pytest.raises(PermissionDeniedError) as raised:
        await retries_of("guest", subject, f'Publish to "{subject}"')
    assert subject in raised.value.message


async def test_a_broker_that_denies_what_a_role_may_do_is_outdated(retries_of: Request) -> None:
    with pytest.raises(BrokerOutdatedError):
        await retries_of("aggregator", INFO, f'Publish to "{INFO}"')


@pytest.mark.parametrize("denial", [f'Publish to "{INFO}_2"', f'Subscription to "{INFO}"'])
async def test_a_request_is_repeated_if_something_else_was_denied(retries_of: Request, denial: str) -> None:
    assert await retries_of("guest", INFO, denial) == 1
