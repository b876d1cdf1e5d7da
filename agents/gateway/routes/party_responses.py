"""Turn errors into the gateway's HTTP responses to sites and helpers."""

from __future__ import annotations

from starlette.responses import PlainTextResponse, Response

from fedbus.agents.core.privacy.seals import StatementError
from fedbus.agents.runtime.request_body import InvalidRequestError
from fedbus.bus.errors import ConflictingEventError, FedbusError


class HelperMessageError(FedbusError):
    """The gateway does not accept a helper's message, because it does not fit the run. The message says why.

    Check that helper and gateway have the same version, and that only one helper has this name.
    """

    code = "helper_message"


def error_response(error: FedbusError) -> Response:
    """Return the response for an error. The sender repeats its message after 503, and gives up after 400 or 409."""
    text = error.message
    if isinstance(error, ConflictingEventError):
        status = 409
    elif isinstance(error, HelperMessageError | StatementError | InvalidRequestError):
        status = 400
    else:
        status = 503
        if error.hint:
            text += f" ({error.hint})"
    return PlainTextResponse(f"{text} [{error.code}]\n", status)
