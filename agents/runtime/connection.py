"""Find the running fedbus instance: its broker, gateway and credentials.

Environment variables take precedence. Missing ones are replaced by values from ``.fedbus/connection.json``, which an
instance writes into the folder where it was started. The file is ignored if ``NATS_URL`` is the address of another
broker, or is set together with a login.
"""

from __future__ import annotations

import contextlib
import os
import secrets
from collections.abc import Callable, Mapping
from pathlib import Path
from urllib.parse import urlsplit

from pydantic import BaseModel, ConfigDict, Field, ValidationError

from fedbus.agents.core.schemas import events  # noqa: F401 - they declare the roles that get passwords
from fedbus.bus.broker.accounts import new_passwords
from fedbus.bus.broker.settings import DEFAULT_BROKER_PORT, DEFAULT_URL, BusSettings
from fedbus.bus.broker.store_format import STORE_FORMAT
from fedbus.bus.process.files import write_private
from fedbus.bus.process.folder_format import read_format
from fedbus.bus.process.logs import without_login
from fedbus.bus.process.outputs import Output
from fedbus.bus.process.private import private_folder
from fedbus.bus.schemas.payload import GATEWAY, OPERATOR, READER
from fedbus.bus.schemas.tokens import operators_token, own_helpers_token

DEFAULT_STORE = Path(".fedbus")
DEFAULT_GATEWAY_PORT = 8700
DEFAULT_GATEWAY_URL = f"http://127.0.0.1:{DEFAULT_GATEWAY_PORT}"
FILE_NAME = "connection.json"
GATEWAY_FILE = "gateway.url"
HELPERS = "helpers"
"""Folder in the store with a folder for each helper."""
_CONNECTIONS = Output("connection", signature=r'\{\s*"nats_url":')
_LOGINS = ("NATS_USER", "NATS_PASSWORD", "NATS_TOKEN", "NATS_CREDS")


def create_store(store: Path) -> None:
    """Create a private store. A person's existing folder keeps its permissions: each part of a store is private too."""
    if store.name == DEFAULT_STORE.name or not store.exists():
        private_folder(store)


def dashboard_url(variables: Mapping[str, str], view: str = "") -> str:
    """Return the URL of the dashboard, or of one of its views, with a token.

    It is the operator's token if the environment ``variables`` have the operator's password, else the join token.
    """
    password = variables.get("NATS_PASSWORD") if variables.get("NATS_USER") == OPERATOR else None
    token = operators_token(password) if password else variables.get("FEDBUS_GATEWAY_JOIN_TOKEN", "")
    url = variables.get("FEDBUS_GATEWAY_URL") or DEFAULT_GATEWAY_URL
    query = f"?token={token}" if token else ""
    return f"{url}/#/{view}{query}"


class InstanceInfo(BaseModel):
    """Addresses and credentials of a fedbus instance, as in ``connection.json``. Only the file's owner can read it."""

    model_config = ConfigDict(frozen=True, extra="ignore")

    nats_url: str
    passwords: dict[str, str] = Field(
        default_factory=dict, description="password of each role at the broker; empty if the broker needs no login"
    )
    gateway_url: str = ""
    join_token: str = ""

    @property
    def helper_token(self) -> str:
        """The token of the operator's helper; empty if the broker needs no login."""
        return own_helpers_token(self.passwords[GATEWAY]) if GATEWAY in self.passwords else ""

    def env(self, role: str | None = None) -> dict[str, str]:
        """Return the environment variables for an agent of this role, or without a role for a client."""
        values = {
            "NATS_URL": self.nats_url if role else "",
            "NATS_USER": role if role in self.passwords else "",
            "NATS_PASSWORD": self.passwords.get(role, "") if role else "",
            "FEDBUS_GATEWAY_URL": self.gateway_url,
            # With the join token, a reader could submit updates.
            "FEDBUS_GATEWAY_JOIN_TOKEN": "" if role == READER else self.join_token,
            "FEDBUS_GATEWAY_OPERATOR_PASSWORD": self.passwords.get(OPERATOR, "") if role == GATEWAY else "",
        }
        return {name: value for name, value in values.items() if value}

    def has_broker(self, broker: BusSettings) -> bool:
        """Return whether these settings lead to this instance's broker, or to a broker of its cluster."""
        addresses = {_host_and_port(url) for url in self.nats_url.split(",")}
        return any(_host_and_port(without_login(url)) in addresses for url in broker.servers)

    def page(self, view: str = "") -> str:
        """Return the URL of the dashboard, or of one of its views, with the operator's token or else the join token."""
        return dashboard_url(self.env(OPERATOR), view)

    def settings(self, role: str = OPERATOR) -> BusSettings:
        """Return the settings with which this role connects to the broker."""
        password = self.passwords.get(role)
        login = {"user": role, "password": password} if password else {}
        return BusSettings.model_validate({"url": self.nats_url, **login})

    def write(self, store: Path, *, replace: bool = True) -> None:
        """Write ``connection.json`` to the folder ``store``. With ``replace=False``, keep an existing file."""
        _CONNECTIONS.check(store / FILE_NAME)
        create_store(store)
        text = self.model_dump_json(indent=2)
        if replace:
            write_private(store / FILE_NAME, text)
            return
        # A hard link appears atomically and fails if the file exists. So of several processes, the first one wins.
        temporary = store / f"{FILE_NAME}.{os.getpid()}.new"
        write_private(temporary, text)
        with contextlib.suppress(FileExistsError):
            os.link(temporary, store / FILE_NAME)
        temporary.unlink()


def read_connection(store: Path = DEFAULT_STORE) -> InstanceInfo | None:
    """Return the content of ``connection.json`` in ``store``, or None if there is no valid file.

    If the gateway has written its URL to ``gateway.url``, this URL replaces the one in ``connection.json``, because the
    gateway may have picked a free port.

    Raises:
        LaterFormatError: a later version has written the store.
    """
    read_format(store, STORE_FORMAT)
    try:
        instance = InstanceInfo.model_validate_json((store / FILE_NAME).read_bytes())
    except OSError, ValidationError:
        return None
    with contextlib.suppress(OSError):
        instance = instance.model_copy(update={"gateway_url": (store / GATEWAY_FILE).read_text("utf-8").strip()})
    return instance


def shared_connection(store: Path = DEFAULT_STORE) -> InstanceInfo:
    """Return the content of ``connection.json`` in ``store``. Without a file with passwords, write one first.

    So agents can start before their broker and still have the right login.
    """
    if (existing := read_connection(store)) is not None and existing.passwords:
        return existing
    created = InstanceInfo(
        nats_url=DEFAULT_URL,
        passwords=new_passwords(),
        gateway_url=DEFAULT_GATEWAY_URL,
        join_token=secrets.token_urlsafe(16),
    )
    created.write(store, replace=existing is not None)
    # Another process may have written its file first, and all must use the same passwords.
    return read_connection(store) or created


def misleading_variables(connection: InstanceInfo) -> list[str]:
    """Return the environment variables that lead an operator's commands to another broker, or to a refused login."""
    present = {name: os.environ[name] for name in ("NATS_URL", *_LOGINS) if os.environ.get(name)}
    expected = connection.env(OPERATOR)
    is_same_broker = _host_and_port(present.get("NATS_URL", connection.nats_url)) == _host_and_port(connection.nats_url)
    is_same_login = all(present[name] == expected.get(name) for name in _LOGINS if name in present)
    return [] if is_same_broker and is_same_login else list(present)


class BrokerDiscovery:
    """Find the broker for this process: from its environment, and for missing variables from ``connection.json``.

    The file is read again for each call, because an instance that starts later can change the port and the login. The
    login in the file is used only for the broker in the file.

    Args:
        role: role in which this process logs in.
        store: folder with the file.
        url: address of the broker for ``settings`` and ``known``, in place of the environment's. ``load_settings``
            does not support it.
    """

    def __init__(self, role: str, store: Path = DEFAULT_STORE, *, url: str | None = None) -> None:
        self._role = role
        self._store = store
        self._environment = {name: value for name, value in os.environ.items() if value}
        if url:
            self._environment["NATS_URL"] = url

    def load_settings(self) -> BusSettings:
        """Return the present settings for the broker, after adding missing variables to this process's environment."""
        for name, value in self._added().items():
            if name not in self._environment:
                os.environ[name] = value
        return BusSettings()

    def known(self) -> dict[str, str]:
        """Return the environment variables as ``load_settings`` would leave them, without changing any."""
        return self._added() | self._environment

    def settings(self) -> BusSettings:
        """Return the present settings for the broker without changing the environment."""
        variables = self.known().items()
        fields = {name.removeprefix("NATS_").lower(): value for name, value in variables if name.startswith("NATS_")}
        return BusSettings.model_validate(fields)

    def _added(self) -> dict[str, str]:
        """Return the variables of the instance in the file, unless the environment names its own broker or login."""
        url = self._environment.get("NATS_URL")
        if url is not None and any(name in self._environment for name in _LOGINS):
            return {}
        instance = read_connection(self._store)
        if instance is None or (url is not None and _host_and_port(url) != _host_and_port(instance.nats_url)):
            return {}
        return instance.env(self._role)


def use_running_fedbus(*, role: str = OPERATOR) -> Callable[[], BusSettings]:
    """Set this process's environment variables to the instance of this folder, unless they name another one.

    Return a function that reads the broker's address and login again, because they can change while this process runs.
    """
    discovery = BrokerDiscovery(role, DEFAULT_STORE)
    discovery.load_settings()
    return discovery.load_settings


def _host_and_port(url: str) -> tuple[str, int]:
    """Return host and port, equal for different spellings of an address.

    For a URL with a login, the host is empty, so that it differs from the same address without one.
    """
    parts = urlsplit(url if "//" in url else f"//{url}")
    host = "127.0.0.1" if parts.hostname in ("localhost", "::1") else parts.hostname or ""
    with contextlib.suppress(ValueError):
        return ("" if parts.username else host, parts.port or DEFAULT_BROKER_PORT)
    return ("", 0)
