"""Declare messages for the bus: a subclass of ``Payload`` or ``Live`` registers its type and its publishers.

A subclass that defines ``TYPE`` is registered when Python creates the class. So import the module that declares an
application's messages before you use them.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Annotated, Any, ClassVar, Self, get_args

from fedbus.bus.errors import FedbusError, MalformedEventError, NoWordsError
from fedbus.bus.schemas.object_references import BULK as BULK
from fedbus.bus.schemas.object_references import Document as Document
from fedbus.bus.schemas.values import Frozen, Name

OPERATOR = "cli"
"""The role of the commands. It creates the streams, and requests retries of dead letters."""
GATEWAY = "gateway"
"""The role that accepts connections from clients. It may read the records of their join tokens."""
GC = "gc"
"""The role of garbage collection. It deletes objects that no event refers to, and publishes no events."""
READER = "reader"
"""The role of programs that only watch, such as notifiers. It writes neither events nor objects."""
EVERY_ROLE = ("*",)
"""Stands for all roles in a list of them, such as ``PUBLISHERS``."""
Upgrades = Mapping[int, Callable[[dict[str, Any]], dict[str, Any]]]
"""For each outdated recording format, a pure function that converts the event's JSON data to the next format.

It raises ``ValueError`` with the reason if it cannot. A format needs no function if the next one stores the event in
the same form."""
_NOUN_VERB = re.compile(r"[a-z_]+\.[a-z_]+")
_NOUN = re.compile(r"(?!(?:ev|dlq|token|deleted|audit)$)[a-z_]+")
"""Any word except those that begin the subjects of events, dead letters, join tokens, deletions and audit entries."""
_NAME = get_args(Name)[1]
"""The constraint in ``Name = Annotated[str, constraint]``. A field has that type if its metadata contains this."""


class UnknownRoleError(FedbusError):
    """An event class names a publisher role that does not exist.

    Correct the name, or declare a new role with `fedbus.bus.schemas.payload.new_role` before the class.
    """

    code = "role_unknown"


@dataclass(frozen=True)
class Token:
    """Marks a field as a token of the message's subject. Tokens are in the order of the fields.

    The field has to be a ``Name`` or an integer.

    Attributes:
        description: meaning of the token, for the AsyncAPI document.
        is_publisher: the field holds the publisher's role. The broker does not let a role publish with another's name.
    """

    description: str
    is_publisher: bool = False


class BusMessage(Frozen):
    """Base of all messages on the bus. Derive from ``Payload`` or ``Live`` instead.

    Attributes:
        TYPE: name of the message type. A class without it is only a base for others.
        PUBLISHERS: roles that may publish the message.
        TOKENS: the fields that are tokens of the subject, in order. Derived from the fields' marks.
        TYPE_PATTERN: the form that ``TYPE`` must have.
    """

    TYPE: ClassVar[str]
    PUBLISHERS: ClassVar[tuple[str, ...]]
    TOKENS: ClassVar[Mapping[str, Token]] = {}
    TYPE_PATTERN: ClassVar[re.Pattern[str]]

    @classmethod
    def __pydantic_init_subclass__(cls, **kwargs: Any) -> None:
        """Register a subclass that defines its own ``TYPE``. pydantic calls this once the class's fields are known."""
        super().__pydantic_init_subclass__(**kwargs)
        cls.TOKENS = _tokens_of(cls)
        if "TYPE" in vars(cls):
            _register(cls)


def _tokens_of(cls: type[BusMessage]) -> dict[str, Token]:
    """Return the fields that are marked as tokens. Raise TypeError if one could hold text that breaks a subject."""
    tokens = {}
    for name, field in cls.model_fields.items():
        for mark in field.metadata:
            if isinstance(mark, Token):
                tokens[name] = mark
        if name in tokens and field.annotation is not int and _NAME not in field.metadata:
            raise TypeError(f"{cls.__qualname__}.{name} cannot be a token: it is neither a Name nor an integer")
    return tokens


def _register(cls: type[BusMessage]) -> None:
    """Add a message class to the registry. Raise TypeError or UnknownRoleError if its declaration is wrong."""
    if cls.TYPE in _messages:
        raise TypeError(f"{cls.__qualname__} and {_messages[cls.TYPE].__qualname__} are both declared as {cls.TYPE}")
    if not cls.TYPE_PATTERN.fullmatch(cls.TYPE) or not getattr(cls, "PUBLISHERS", ()):
        raise TypeError(f"{cls.__qualname__} needs a TYPE like {cls.TYPE_PATTERN.pattern} and a role in PUBLISHERS")
    unknown = [role for role in cls.PUBLISHERS if role not in _roles]
    if unknown and cls.PUBLISHERS != EVERY_ROLE:
        wrong = ", ".join(unknown)
        declared = ", ".join(_roles)
        raise UnknownRoleError(
            f"{cls.__qualname__}.PUBLISHERS names the unknown role {wrong}; known roles are {declared}",
            hint="correct the name, or declare the role first with new_role(NAME)",
        )
    _messages[cls.TYPE] = cls


class Payload(BusMessage):
    """Base of durable events. Each event is written once, on its own subject in the event stream.

    Attributes:
        TYPE: the event type, as noun.verb.
        UPGRADES: how to convert events from older recordings.
        run: the run that the event belongs to.
    """

    TYPE_PATTERN = _NOUN_VERB
    UPGRADES: ClassVar[Upgrades] = {}
    run: Annotated[Name, Token("name of the run")]

    @property
    def trace(self) -> str:
        """Name of the trace that the event belongs to: its run, unless a subclass defines a narrower one."""
        return self.run

    def public(self) -> Self:
        """Return the data that every login may read: this very object, unless it has private fields."""
        return self


class Live(BusMessage):
    """Base of live messages, which go to current subscribers and are not stored.

    Attributes:
        TYPE: the first token of the subject.
        SUBSCRIBERS: roles that may receive the message, besides the operator.
    """

    TYPE_PATTERN = _NOUN
    SUBSCRIBERS: ClassVar[tuple[str, ...]] = EVERY_ROLE


_messages: dict[str, type[BusMessage]] = {}
"""The registry: all message classes by their ``TYPE``."""
_roles = dict.fromkeys((OPERATOR, GATEWAY, GC))
"""The declared roles. The dictionary serves as an ordered set."""
_rules: list[str] = []


def declare_rules(name: str) -> None:
    """Name a class of ``fedbus.bus.stream.foreign_checks.Rules`` as ``module:Class``.

    It is imported when a reader meets its first foreign event, so that other programs start no slower.
    """
    _rules.append(name)


def declared_rules() -> tuple[str, ...]:
    """Return the names of the classes that check foreign events."""
    return tuple(_rules)


def new_role(name: str) -> str:
    """Declare a role, so that ``PUBLISHERS`` may name it. Each role that publishes has its own login at the broker."""
    _roles[name] = None
    return name


def payloads() -> list[type[Payload]]:
    """Return all declared event classes, in the order of declaration."""
    return [message for message in _messages.values() if issubclass(message, Payload)]


def live_messages() -> list[type[Live]]:
    """Return all declared live message classes, in the order of declaration."""
    return [message for message in _messages.values() if issubclass(message, Live)]


def payload_of(type_: str) -> type[Payload]:
    """Return the class of the event type ``type_``, given as noun.verb.

    Raises:
        NoWordsError: this process has not declared any messages, so it cannot tell whether the type exists.
        MalformedEventError: this version does not know the type.
    """
    _check_declared()
    message = _messages.get(type_)
    if message is None or not issubclass(message, Payload):
        raise MalformedEventError(f"unknown event type {type_!r}")
    return message


def roles() -> tuple[str, ...]:
    """Return all roles that need a login: the operator first, the garbage collector last.

    Raises:
        NoWordsError: this process has not declared any messages.
    """
    _check_declared()
    publishers = [OPERATOR]
    for message in _messages.values():
        if message.PUBLISHERS != EVERY_ROLE:
            publishers += message.PUBLISHERS
    return (*dict.fromkeys([*publishers, READER]), GC)


def messages_of(role: str) -> list[type[BusMessage]]:
    """Return all message classes that ``role`` may publish."""
    return [message for message in _messages.values() if _may_publish(role, message)]


def _may_publish(role: str, message: type[BusMessage]) -> bool:
    return message.PUBLISHERS == EVERY_ROLE or role in message.PUBLISHERS


def _check_declared() -> None:
    if not _messages:
        raise NoWordsError(
            "no event is declared in this process",
            hint="import the module that declares the events before you read any",
        )
