"""Write the logins of all roles as a nats-server config, with an account for each role.

NATS checks the subject of a request, but not the subject on which the client wants the reply. Within one account, any
login can therefore have the broker send a message anywhere, even to its own API. So the streams are in an account that
only the operator logs in to. Every other role has its own, which imports just the subjects that the role may publish
on. Replies stay in that account.
"""

from __future__ import annotations

import json
import secrets
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path

from fedbus.bus.broker.permissions import (
    CREATE_EVENT_STREAM,
    denied_subjects,
    live_subjects_of,
    readable_subjects,
    writable_subjects,
)
from fedbus.bus.broker.settings import inbox_prefix
from fedbus.bus.schemas.audit import AUDIT_STREAM
from fedbus.bus.schemas.payload import GATEWAY, OPERATOR, roles
from fedbus.bus.schemas.subjects import covers

STREAM_ACCOUNT = "FEDBUS"
GLOBAL_ACCOUNT = "$G"
"""The account of all logins, and of their streams, if a config declares none."""
_JETSTREAM = "$JS.>"
"""One export for all requests to JetStream. nats-server takes a reply that enters the export of its own request for a
cycle, and drops it. So no reply reaches a subject that a role imports by a wildcard but is denied."""
_ACCOUNT_INFO = "$JS.API.INFO"
"""Unless an account without JetStream imports this, the server answers all its requests with "not enabled"."""
_NO_STREAM_DELETION = {"$SYS": {"mappings": {"$JS.API.STREAM.DELETE.*": "denied"}}}
"""All requests to JetStream pass through the system account, even those that a reply makes."""
_Block = dict[str, object]


def new_passwords(kept: Mapping[str, str] | None = None) -> dict[str, str]:
    """Return a password for each role: the one in ``kept``, or else a new random one."""
    kept = kept or {}
    return {role: kept.get(role) or secrets.token_urlsafe(24) for role in roles()}


def has_global_streams(store: Path) -> bool:
    """Return whether a broker's folder has its streams in ``GLOBAL_ACCOUNT``. Those of a cluster cannot leave it."""
    return (store / "jetstream" / GLOBAL_ACCOUNT / "streams").is_dir()


def separate_accounts(passwords: Mapping[str, str]) -> str:
    """Return the ``accounts`` block of a server for fedbus alone."""
    return _config({"accounts": _accounts(STREAM_ACCOUNT, passwords)})


def accounts_for_moved_streams(passwords: Mapping[str, str]) -> str:
    """Return ``separate_accounts``, but let nobody create an empty event stream, which would hide the unmoved one."""
    return _config({"accounts": _accounts(STREAM_ACCOUNT, passwords, denied=[CREATE_EVENT_STREAM])})


def added_accounts(name: str, passwords: Mapping[str, str]) -> str:
    """Return accounts to include in the ``accounts`` block of a shared server. The streams are in ``name``."""
    return _config(_accounts(name, passwords), key=json.dumps)


def single_account(passwords: Mapping[str, str]) -> str:
    """Return the config blocks for streams that must stay in ``GLOBAL_ACCOUNT``.

    Replies can then escape the permissions. They cannot delete a whole stream.
    """
    return authorization(passwords) + _config({"accounts": _NO_STREAM_DELETION})


def authorization(passwords: Mapping[str, str]) -> str:
    """Return an ``authorization`` block with a user for each role."""
    return _config({"authorization": {"users": [_user(role, passwords) for role in roles()]}})


def _config(blocks: Mapping[str, object], key: Callable[[str], str] = str) -> str:
    # JSON values are also valid in nats-server's config format.
    return "".join(f"{key(name)}: {json.dumps(block, indent=2)}\n" for name, block in blocks.items())


def _user(role: str, passwords: Mapping[str, str], denied: Iterable[str] = ()) -> _Block:
    permissions = {
        "publish": {"allow": writable_subjects(role), "deny": [*denied_subjects(role), *denied]},
        "subscribe": {"allow": readable_subjects(role)},
    }
    return {"user": role, "password": passwords[role], "permissions": permissions}


def _accounts(streams: str, passwords: Mapping[str, str], denied: Sequence[str] = ()) -> dict[str, _Block]:
    """Return all accounts by name. The operator's is called ``streams``."""
    names = {role: streams if role == OPERATOR else f"{streams}_{role}" for role in roles()}
    accounts = {}
    for role, name in names.items():
        imports = _live_imports(role, names)
        exports: list[_Block] = [{"stream": subject} for subject in live_subjects_of(role)]
        account: _Block = {"users": [_user(role, passwords, denied)], "imports": imports, "exports": exports}
        if role == OPERATOR:
            account["jetstream"] = "enabled"
            exports += _stream_exports(names)
        else:
            imports += _stream_imports(role, streams)
        if role not in (OPERATOR, GATEWAY):
            account["mappings"] = _hidden_audit_trail()
        accounts[name] = account
    return accounts


def _stream_exports(names: Mapping[str, str]) -> list[_Block]:
    """Return what the operator's account offers to the others."""
    others = {role: name for role, name in names.items() if role != OPERATOR}
    importers = list(others.values())
    requests = [subject for role in others for subject in _requests_of(role)]
    stored = _widest(subject for subject in requests if not covers(_JETSTREAM, subject))
    # Pulling events and reading objects have several replies. NATS forwards them for two minutes by default, so a
    # pull has to expire within that time.
    exports: list[_Block] = [{"service": _JETSTREAM, "response_type": "stream", "accounts": importers}]
    exports += [{"service": subject, "accounts": importers} for subject in stored]
    exports += [{"stream": _inboxes(role), "accounts": [name]} for role, name in others.items()]
    return exports


def _stream_imports(role: str, streams: str) -> list[_Block]:
    """Return what a role takes from the operator's account."""
    requests: list[_Block] = [{"service": {"account": streams, "subject": subject}} for subject in _requests_of(role)]
    # Push consumers deliver in the account of their stream. Stock clients use them, also to get an object.
    return [*requests, {"stream": {"account": streams, "subject": _inboxes(role)}}]


def _requests_of(role: str) -> list[str]:
    """Return the subjects on which a role reaches streams."""
    live = live_subjects_of(role)
    return _widest(subject for subject in (*writable_subjects(role), _ACCOUNT_INFO) if subject not in live)


def _live_imports(role: str, names: Mapping[str, str]) -> list[_Block]:
    """Return the live messages that a role takes from their publishers' accounts."""
    # nats-server refuses two accounts that import a subject from each other. The earlier role in this order gets it.
    order = list(names)
    readable = readable_subjects(role)
    own = live_subjects_of(role)
    imports: list[_Block] = []
    for position, publisher in enumerate(order):
        for subject in live_subjects_of(publisher):
            would_be_cycle = subject in own and position <= order.index(role)
            if not would_be_cycle and any(covers(allowed, subject) for allowed in readable):
                imports.append({"stream": {"account": names[publisher], "subject": subject}})
    return imports


def _hidden_audit_trail() -> dict[str, str]:
    """Return mappings with which the audit trail does not exist. The state of a stream lists its subjects."""
    subject = f"$JS.API.STREAM.INFO.{AUDIT_STREAM}"
    return {subject: f"{subject}_HIDDEN"}


def _inboxes(role: str) -> str:
    return f"{inbox_prefix(role)}.>"


def _widest(subjects: Iterable[str]) -> list[str]:
    """Leave out the subjects that another one covers. A message that matches two imports would be sent twice."""
    unique = list(dict.fromkeys(subjects))
    # Comparing each pair by its tokens would delay every start. A filter covers only what begins as it does.
    starts = {subject: subject.partition("*")[0].partition(">")[0] for subject in unique}
    filters = {subject: start for subject, start in starts.items() if start != subject}

    def is_covered(subject: str) -> bool:
        candidates = (other for other, start in filters.items() if subject.startswith(start))
        return any(covers(other, subject) for other in candidates if other != subject)

    return [subject for subject in unique if not is_covered(subject)]
