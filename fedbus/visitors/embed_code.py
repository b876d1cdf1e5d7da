"""Write the HTML with which a page lets its visitors take part in a run."""

from __future__ import annotations

from html import escape

PAGE_CLIENTS = 200
"""Default limit for the clients of the public token in a page, so that the gateway keeps room for other clients."""
_LOAD_AGAIN = "setTimeout(() => import(this.src + '?' + Date.now()).catch(this.onerror.bind(this)), 5000)"
"""Loads the script once the gateway is back. A browser imports no failed address again, so each try has its own."""


def embed_code(gateway: str, token: str, *, owner: str, policy: str = "") -> list[str]:
    """Return two lines of HTML: the script, and the element that asks a visitor for consent and then trains.

    Args:
        gateway: the gateway's URL.
        token: the access token, which every visitor can read in the page.
        owner: the name of the website's owner, which the request for consent shows.
        policy: the URL of the privacy policy, to which that request links.
    """
    gateway = gateway.rstrip("/")
    values = {"gateway": gateway, "token": token, "owner": owner, "policy": policy}
    attributes = " ".join(f'{name}="{escape(value)}"' for name, value in values.items())
    return [
        f'<script type="module" src="{escape(gateway)}/client-element.js" onerror="{_LOAD_AGAIN}"></script>',
        f"<fedbus-client {attributes}></fedbus-client>",
    ]
