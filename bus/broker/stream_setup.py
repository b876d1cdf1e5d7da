"""Create or check fedbus's JetStream streams after a process has connected, or report why they cannot be used.

If the broker has a login for each role, only the operator may create the streams. The agents then wait until that has
happened.
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Awaitable, Callable
from functools import partial

from nats.js.errors import ServiceUnavailableError

from fedbus.bus.broker.connection import BrokerConnection
from fedbus.bus.broker.login_checks import is_agent, is_role, readable_buckets
from fedbus.bus.broker.nats_errors import NO_JETSTREAM_CODES, error_text
from fedbus.bus.broker.permissions import ACCOUNT_REQUEST
from fedbus.bus.broker.topology import check_topology, ensure_topology
from fedbus.bus.errors import BrokerUnavailableError, JetStreamMissingError, PermissionDeniedError
from fedbus.bus.process.throttled_log import ThrottledLog
from fedbus.bus.schemas.audit import AUDIT_STREAM
from fedbus.bus.schemas.buckets import EVENT_KEY_SUBJECT, SITE_RESULTS, stream_of
from fedbus.bus.schemas.private_fields import KeyedFields, new_key

REPLY_S = 30.0
"""Seconds for the broker to reply to requests about streams. A cluster that has just started elects its leaders first,
which takes more than ten seconds if one of its servers has a damaged store."""
PAUSE_S = 2.0
"""Seconds between checks whether the operator has created the streams."""
log = logging.getLogger(__name__)


async def prepare_streams(link: BrokerConnection, *, create: bool, limited: bool) -> None:
    """Create or update fedbus's streams, or only check that they exist if ``create`` is false.

    A login that may not create streams waits without limit until the operator has created them, and logs that.

    Args:
        limited: fail if the broker does not reply for ``REPLY_S`` seconds.

    Raises:
        JetStreamMissingError: the broker or this account has no JetStream.
        BrokerUnavailableError: the broker does not reply in time.
        BrokerOutdatedError: the broker has the permissions or the streams of an earlier version.
        LaterFormatError, StreamTakenError, StreamRefusedError, NoStreamsError: see ``fedbus.bus.broker.topology``.
    """
    reminder = ThrottledLog(log.warning)
    while True:
        try:
            return await prepare_once(link, create=create, limited=limited)
        except PermissionDeniedError as error:
            reminder.waits(f"{error.message}; waiting until the operator has run `fedbus streams`")
            await asyncio.sleep(PAUSE_S)


async def account_of(link: BrokerConnection) -> str:
    """Return the name of the operator's account, which has the streams.

    Raises:
        BrokerOutdatedError: the broker has the permissions of an earlier version.
    """
    reply = await link.persist(lambda: link.nc.request(ACCOUNT_REQUEST, timeout=PAUSE_S))
    return str(json.loads(reply.data)["data"]["account"])


async def prepare_once(link: BrokerConnection, *, create: bool, limited: bool, migrating: bool = False) -> None:
    """Do as ``prepare_streams``, but raise PermissionDeniedError instead of waiting for the operator.

    Args:
        migrating: as for ``ensure_topology``.
    """
    address = link.settings.shown_address
    if create:
        hidden = [AUDIT_STREAM] if is_agent(link.user) else []
        replicas = link.settings.replicas
        attempt = partial(
            ensure_topology, link.js, replicas=replicas, address=address, without=hidden, migrating=migrating
        )
    else:
        attempt = partial(check_topology, link.js, address=address)
    try:
        async with asyncio.timeout(REPLY_S if limited else None):
            await link.persist(partial(_try_setup, link, attempt))
            await _load_key(link, create=create)
    except TimeoutError:
        raise BrokerUnavailableError(
            f"the broker at {address} does not answer requests about its streams: {error_text(link.outage)}",
            hint="look at the broker's log; a cluster needs a server for each replica. All its servers must run at its "
            "first start, and more than half of them later",
        ) from None
    except PermissionDeniedError as error:
        raise PermissionDeniedError(
            f"the streams at {address} are missing or outdated, and {error.message}",
            hint="load the operator's login: set -a; . DIR/cli.env; set +a",
        ) from None


async def _load_key(link: BrokerConnection, *, create: bool) -> None:
    """Give the connection the key of the events' private fields, if its login may have it."""
    stream = stream_of(SITE_RESULTS)
    if SITE_RESULTS not in readable_buckets(link.user):
        return
    while (stored := await link.next_message(stream, EVENT_KEY_SUBJECT, 1)) is None and create:
        if is_agent(link.user):
            raise PermissionDeniedError("only the operator may create their key")
        await link.publish_if_last(EVENT_KEY_SUBJECT, new_key(), replaces=0)
    if stored and stored.data:
        link.private_fields = KeyedFields(stored.data, encrypts=is_role(link.user))


async def _try_setup(link: BrokerConnection, attempt: Callable[[], Awaitable[None]]) -> None:
    """Run ``attempt``. Raise JetStreamMissingError if JetStream is not enabled, because waiting does not solve that."""
    try:
        await attempt()
    except ServiceUnavailableError as error:
        if error.err_code in NO_JETSTREAM_CODES:
            raise JetStreamMissingError(
                f"this account has no JetStream on the broker at {link.settings.shown_address}",
                hint="enable it for the account in the server's config: jetstream: enabled",
            ) from None
        # Without an error code, nothing has answered the request: JetStream is either disabled or not ready yet.
        if error.err_code is None and not _may_get_jetstream(link):
            raise JetStreamMissingError(
                f"the broker at {link.settings.shown_address} has no JetStream",
                hint="start nats-server with -js, or use `fedbus broker`",
            ) from None
        raise


def _may_get_jetstream(link: BrokerConnection) -> bool:
    """Return whether JetStream can still become available, on this server or through another of its cluster."""
    greeting = link.nc.greeting
    return bool(greeting.get("jetstream") or greeting.get("cluster"))
