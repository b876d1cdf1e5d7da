"""Write the logins for a nats-server that fedbus does not start, or bring those of an earlier version up to date."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from pathlib import Path

from fedbus.agents.core.schemas.events import ROLES
from fedbus.bus.broker.accounts import (
    accounts_for_moved_streams,
    added_accounts,
    new_passwords,
    separate_accounts,
    single_account,
)
from fedbus.bus.broker.cluster import common_config
from fedbus.bus.broker.store_format import STORE_FORMAT
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.outputs import Output, together
from fedbus.bus.schemas.payload import GATEWAY
from fedbus.bus.schemas.tokens import own_helpers_token

CONFIG = "authorization.conf"
ACCOUNT_CONFIG = "account.conf"
NEXT_CONFIG = "separate_accounts.conf"
"""Replaces a ``CONFIG`` with a single account, once the operator has moved the streams. The server would not find them
before that."""
HELPER_FILE = "helper.env"
"""File with the token of the operator's own helper."""
_ALL_ROLES = (*ROLES, "site")
"""The roles that an unedited config can have. Earlier versions had one for edge sites, which an update drops."""
_NUMBER_LINE = re.compile(r"^# fedbus format (\d+)$", re.MULTILINE)
_CLUSTER_BLOCK = re.compile(r"^cluster: .*\n", re.MULTILINE)
_BLOCK_NAME = re.compile(r'^"?([\w-]+)', re.MULTILINE)
_USER_NAME = re.compile(r'\buser"?: *"?([^",\s]+)')
_LOGINS = Output(
    "logins", signature=r"(NATS_USER=\w+\nNATS_PASSWORD|FEDBUS_HELPER_TOKEN)=\S+\n\Z", last=(CONFIG, ACCOUNT_CONFIG)
)


class ConfigExistsError(FedbusError):
    """The folder already contains logins for a nats-server, which are up to date or were edited.

    `--force` replaces them; every agent then needs its new password.
    """

    code = "config_exists"


def write_logins(folder: Path, *, cluster: Sequence[str] = (), account_name: str = "", force: bool = False) -> None:
    """Write a file to include in a server's config, and environment files for each role and for the operator's helper.

    The config of an earlier version gets this version's permissions, and keeps its passwords and its cluster.

    Args:
        cluster: hosts of the brokers of one cluster. The file then also configures their routes and login.
        account_name: put the streams into an account of this name, for a server that other applications use too.
        force: replace existing files, with new passwords.

    Raises:
        ConfigExistsError: the files exist and need no update, and ``force`` is false.
        OutputTakenError: a file is foreign or edited, and ``force`` is false.
        LaterFormatError: a later version has written the files.
    """
    for path in (folder / CONFIG, folder / ACCOUNT_CONFIG):
        if path.exists() and (number := _NUMBER_LINE.search(path.read_text())):
            STORE_FORMAT.refuse_later(int(number[1]), f"with the logins in {path}")
    config = folder / (ACCOUNT_CONFIG if account_name else CONFIG)
    earlier = config.read_text() if config.exists() else ""
    passwords = new_passwords()
    routes = common_config(cluster) if cluster else ""
    if not force:
        # Either config file has the passwords of the files ROLE.env, so new passwords would break both.
        other = folder / (CONFIG if account_name else ACCOUNT_CONFIG)
        if other.exists():
            raise _exists_error(other)
        logins = [folder / f"{role}.env" for role in ROLES]
        _LOGINS.check(*logins, folder / HELPER_FILE, *_LOGINS.written_in(folder))
    is_update = config.exists() and not force
    if is_update:
        kept = _passwords_in(folder)
        routes = "".join(_CLUSTER_BLOCK.findall(earlier))
        has_hosts = all(f"@{host.strip()}:" in routes for host in cluster)
        if not (has_hosts and _is_unedited(earlier, kept, account_name)):
            raise _exists_error(config)
        passwords = new_passwords(kept)
    if account_name:
        texts = {config: added_accounts(account_name, passwords)}
    elif earlier.startswith("authorization:"):
        texts = {
            folder / NEXT_CONFIG: accounts_for_moved_streams(passwords) + routes,
            config: single_account(passwords) + routes,
        }
    else:
        texts = {config: separate_accounts(passwords) + routes}
    texts = {path: f"{text}# fedbus format {STORE_FORMAT.number}\n" for path, text in texts.items()}
    if is_update and texts[config] == earlier:
        hint = "there is nothing to do, unless you want new passwords from --force"
        raise ConfigExistsError(f"{config} exists, and is up to date", hint=hint)
    files = {folder / f"{role}.env": f"NATS_USER={role}\nNATS_PASSWORD={word}\n" for role, word in passwords.items()}
    files[folder / HELPER_FILE] = f"FEDBUS_HELPER_TOKEN={own_helpers_token(passwords[GATEWAY])}\n"
    if is_update:
        # An update keeps the passwords, so no file may be missing for a moment. The config comes last.
        _write(files | texts)
        return
    with together(folder) as change:
        if not folder.exists():
            change.keep_private(folder)
        _write(files | texts)


def _write(texts: dict[Path, str]) -> None:
    """Replace files that ``write_logins`` has checked, or has been told to replace."""
    for path, text in texts.items():
        with _LOGINS.writing(path, durable=False, mode=0o600, force=True) as file:
            file.write(text.encode())


def _login_pattern(role: str) -> str:
    return rf"NATS_USER={role}\nNATS_PASSWORD=(\S+)\n\Z"


def _passwords_in(folder: Path) -> dict[str, str]:
    """Return the passwords in the files ROLE.env. An earlier version may have had fewer roles."""
    passwords = {}
    for role in _ALL_ROLES:
        path = folder / f"{role}.env"
        if path.exists() and (login := re.match(_login_pattern(role), path.read_text())):
            passwords[role] = login[1]
    return passwords


def _is_unedited(config: str, passwords: Mapping[str, str], account_name: str) -> bool:
    """Return whether a config has only blocks and users of fedbus, whose passwords are known. Others would be lost."""
    logins = _CLUSTER_BLOCK.sub("", config)
    own_blocks = {"authorization", "accounts"}
    if account_name:
        own_blocks = {account_name, *(f"{account_name}_{role}" for role in _ALL_ROLES)}
    users = set(_USER_NAME.findall(logins))
    has_passwords = all(user in passwords and f'"{passwords[user]}"' in logins for user in users)
    return bool(users) and has_passwords and set(_BLOCK_NAME.findall(logins)) <= own_blocks


def _exists_error(path: Path) -> ConfigExistsError:
    return ConfigExistsError(f"{path} exists", hint="--force replaces it. All agents then need their new passwords")
