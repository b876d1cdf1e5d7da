"""Store and read the records of join tokens.

Each token has a subject in a JetStream stream, on which the broker keeps its newest record. The argument ``name`` is a
token's id.

Only the operator's login may publish on these subjects. But another client could name one as the reply subject of a
request, and so make the broker itself write a forged record there. Readers therefore skip the broker's replies.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from datetime import UTC, datetime

from pydantic import ValidationError

from fedbus.bus.broker.connection import BrokerConnection
from fedbus.bus.broker.direct_get import is_broker_reply, is_broker_reply_at, read_stored
from fedbus.bus.broker.login_checks import is_role, should_allow
from fedbus.bus.errors import FedbusError, MalformedSubjectError
from fedbus.bus.schemas.subjects import ALL_TOKENS, TOKEN_STREAM, token_subject
from fedbus.bus.schemas.tokens import POLL_S, TokenRecord


class TokenUnknownError(FedbusError):
    """No join token has this ID. `fedbus token list` shows all."""

    code = "token_unknown"


class TokenStore:
    """The stored records of join tokens. Only the operator may change them."""

    def __init__(self, connection: BrokerConnection) -> None:
        self._connection = connection

    async def put(self, record: TokenRecord) -> None:
        """Store a record, in place of an older one with the same id. Retry until the broker replies."""
        body = record.model_dump_json().encode()
        await self._connection.persist(
            lambda: self._connection.js.publish(token_subject(record.id), body, stream=TOKEN_STREAM)
        )

    async def revoke(self, name: str) -> TokenRecord:
        """Revoke a token. Its record stays, with the time of the revocation.

        Raises:
            TokenUnknownError: there is no token with this id.
        """
        record = await self.find(name)
        if record is None:
            raise TokenUnknownError(f"there is no token {name}", hint="fedbus token list")
        if record.revoked is None:
            record = record.model_copy(update={"revoked": datetime.now(UTC)})
            await self.put(record)
        return record

    async def all(self) -> list[TokenRecord]:
        """Return the records of all tokens, also of revoked ones, oldest first. Skip malformed and forged records.

        Raises:
            TimeoutError: the broker can be reached, but records stopped arriving.
            PermissionDeniedError: this login may not read them.
        """
        # A denied direct get would only time out.
        request = f"$JS.API.DIRECT.GET.{TOKEN_STREAM}"
        if is_role(self._connection.user) and not should_allow(self._connection.user, request):
            raise self._connection.denial(request)
        records: dict[str, TokenRecord] = {}
        async with contextlib.aclosing(read_stored(self._connection, TOKEN_STREAM, ALL_TOKENS)) as messages:
            async for message in messages:
                with contextlib.suppress(ValidationError):
                    record = TokenRecord.model_validate_json(message.data)
                    if token_subject(record.id) != message.subject:
                        continue
                    # This check also skips a message that has just been replaced. The next call returns its successor.
                    if not await is_broker_reply_at(self._connection, TOKEN_STREAM, message.sequence):
                        # A replica that is behind may return an older record as well. The last one counts.
                        records[record.id] = record
        return sorted(records.values(), key=lambda record: (record.created, record.id))

    async def find(self, name: str) -> TokenRecord | None:
        """Return the current record of a token from the stream's leader, or ``None``. Takes one request."""
        try:
            subject = token_subject(name)
        except MalformedSubjectError:
            return None
        message = await self._connection.last_message(TOKEN_STREAM, subject)
        if message is None or is_broker_reply(message):
            return None
        with contextlib.suppress(ValidationError):
            record = TokenRecord.model_validate_json(message.data or b"")
            return record if record.id == name else None
        return None

    async def changes(self, every_s: float = POLL_S) -> AsyncIterator[list[TokenRecord]]:
        """Yield all records now and after each change, without end. Check for changes every ``every_s`` seconds."""
        yielded_sequence = -1
        while True:
            info = await self._connection.stream_info(TOKEN_STREAM)
            if info.state.last_seq != yielded_sequence:
                try:
                    records = await self.all()
                except TimeoutError:
                    continue
                yielded_sequence = info.state.last_seq
                yield records
            await asyncio.sleep(every_s)
