"""Read and check the values of the options of ``fedbus site join``."""

from __future__ import annotations

import re
import tomllib
from collections.abc import Iterable
from pathlib import Path
from urllib.parse import urlsplit

import typer

from fedbus.agents.client.settings import ClientSettings, read_demands
from fedbus.agents.core.privacy.client_rules import ClientPolicy
from fedbus.agents.core.schemas.fits import MAX_ROW_EPSILON, MIN_ROW_EPSILON
from fedbus.agents.runtime.address import Address
from fedbus.agents.runtime.network import keeps_secrets
from fedbus.bus.schemas.tokens import id_of
from fedbus.sites.records.budget import Ledger, RowBudget


def checked_address(url: str, token: str) -> Address:
    """Return the coordinator's address with the token. Refuse an unencrypted remote URL, and a malformed token."""
    if not keeps_secrets(url):
        raise typer.BadParameter(
            "name the coordinator as in https://fl.example; plain HTTP works only on this machine, because others on "
            "the network could read the token and the updates"
        )
    if not (id_of(token) and token.isascii() and token.isprintable()):
        raise typer.BadParameter(
            "--token takes the token of your invitation, which begins with fb_; for a file, use --token-file"
        )
    bare_url = urlsplit(url)._replace(query="", fragment="").geturl()
    return Address(bare_url.rstrip("/"), token, ClientSettings().ca)


def policy_with(helpers: list[str] | None) -> ClientPolicy:
    """Return the protection that the site demands of runs, from ``--helper`` and the environment."""
    demands = read_demands(helpers=helpers)
    return ClientPolicy(
        demands.require_protection, demands.pins, demands.min_noise, demands.min_users, demands.max_epsilon
    )


def budget_of(folder: Path, epsilon: float | None, share_noise: int) -> RowBudget | None:
    """Return the site's budget, or None. Without ``--epsilon``, the budget stored in the folder still applies."""
    if epsilon is None:
        ledger = Ledger.of_site(folder)
        return RowBudget(folder, ledger.epsilon, share_noise) if ledger else None
    if not MIN_ROW_EPSILON <= epsilon <= MAX_ROW_EPSILON:
        raise typer.BadParameter(f"--epsilon takes {MIN_ROW_EPSILON:g} to {MAX_ROW_EPSILON:g}; usual values are 1 to 8")
    return RowBudget(folder, epsilon, share_noise)


def read_node_config(options: Iterable[str]) -> dict[str, bool | int | float | str]:
    """Read the values of ``--node-config``. As in flower-supernode, one option can have several, between spaces."""
    config: dict[str, bool | int | float | str] = {}
    for option in options:
        for pair in re.split(r"\s+(?=[\w.-]+=)", option.strip()):
            name, equals, text = pair.partition("=")
            if not (name and equals):
                raise typer.BadParameter(f"--node-config takes NAME=VALUE, and not {pair!r}")
            config[name] = _plain_value(text)
    return config


def _plain_value(text: str) -> bool | int | float | str:
    """Read a number, a truth value or a quoted text as TOML does. Anything else is a text."""
    try:
        value = tomllib.loads(f"value = {text}")["value"]
    except tomllib.TOMLDecodeError:
        return text
    return value if isinstance(value, bool | int | float | str) else text
