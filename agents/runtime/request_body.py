"""Check the bodies of POST requests: their content type, their size and their JSON.

A handler lets the errors rise, and ``reporting_errors`` turns them into responses.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from pydantic import BaseModel, ConfigDict, ValidationError
from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response

from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.problems import describe_error

Handler = Callable[[Request], Awaitable[Response]]
MAX_BODY = 64 << 10
"""Maximum bytes of a request. The longest one, a form with every field filled in, has a quarter of that."""


class InvalidRequestError(FedbusError):
    """A request of an administrator, a helper or a site is invalid."""

    # Error codes are published, so this one stays although it differs from the class's name.
    code = "order"


class Body(BaseModel):
    """Base class of the JSON bodies."""

    model_config = ConfigDict(extra="forbid")


async def read_body[T: BaseModel](request: Request, model: type[T], limit: int = MAX_BODY) -> T:
    """Parse the JSON body of a request.

    Raises:
        InvalidRequestError: the content type is not JSON, or the body is invalid or has more than ``limit`` bytes.
    """
    body = await read_bytes(request, "application/json", limit)
    try:
        return model.model_validate_json(body)
    except ValidationError as error:
        raise InvalidRequestError(describe_error(error)) from None


async def read_bytes(request: Request, content_type: str, limit: int) -> bytes:
    """Return the body of a request, of at most ``limit`` bytes.

    The content type protects from scripts of other origins. They can send forms and plain text. For any other type, the
    browser first asks the gateway for permission (CORS), which it never gives.

    Raises:
        InvalidRequestError: the request has another content type, or none, or its body is too large.
    """
    sent_type = request.headers.get("content-type", "").partition(";")[0].strip()
    if sent_type != content_type:
        raise InvalidRequestError(f"the request needs the header Content-Type: {content_type}")
    body = bytearray()
    async for part in request.stream():
        body += part
        if len(body) > limit:
            raise InvalidRequestError(f"a request may have at most {limit} bytes")
    return bytes(body)


def reporting_errors(
    handler: Handler, *, not_found: tuple[type[FedbusError], ...] = (), spell: Callable[[str], str] = str
) -> Handler:
    """Wrap a handler so that a ``FedbusError`` becomes a response with its message and code.

    Args:
        not_found: errors with the status 404. Others have 400.
        spell: rewrites the message, so that it names settings as the sender knows them. The default changes nothing.
    """

    async def handled(request: Request) -> Response:
        try:
            return await handler(request)
        except FedbusError as error:
            text = spell(error.with_hint)
            status = 404 if isinstance(error, not_found) else 400
            return PlainTextResponse(f"{text} [{error.code}]\n", status)

    return handled
