"""Find the pseudonyms of the visitor who sends a request with ``?client=NAME``."""

from __future__ import annotations

from starlette.requests import Request

from fedbus.agents.gateway.driver.core_driver import CoreDriver
from fedbus.agents.gateway.transport.access import GRANT

MAX_EARLIER_TOKENS = 8
"""Most tokens that a page can name as those with which it has sent its updates."""


def pseudonyms_of(request: Request, driver: CoreDriver) -> list[str]:
    """Return the pseudonym with the request's token, and then that with each ``token_id``. Without a name, none."""
    client = request.query_params.get("client")
    if not client:
        return []
    # A pseudonym depends on the token, which the website may have replaced since an upload.
    tokens = [request.scope[GRANT].name, *request.query_params.getlist("token_id")[:MAX_EARLIER_TOKENS]]
    return [driver.signer.pseudonym(client, token) for token in tokens]
