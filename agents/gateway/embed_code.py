"""Write the HTML that the owner of a website pastes into a page, so that its visitors can take part in a run."""

from __future__ import annotations

from html import escape

PAGE_CLIENTS = 200
"""Suggested limit for the clients of a public token, so that those of other tokens still find room."""


def embed_code(gateway: str, token: str, *, owner: str, policy: str = "") -> list[str]:
    """Return the two lines of HTML. The consent names ``owner``, and links to the address ``policy``."""
    gateway = gateway.rstrip("/")
    values = {"gateway": gateway, "token": token, "owner": owner, "policy": policy}
    attributes = " ".join(f'{name}="{escape(value)}"' for name, value in values.items())
    return [
        f'<script type="module" src="{escape(gateway)}/client-element.js"></script>',
        f"<fedbus-client {attributes}></fedbus-client>",
    ]
