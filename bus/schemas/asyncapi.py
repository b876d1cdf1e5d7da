"""Generate an AsyncAPI 3 document with a channel for each message class that this process has imported."""

from __future__ import annotations

import inspect
from typing import Any

from pydantic import BaseModel
from pydantic.json_schema import models_json_schema

from fedbus.bus.schemas.envelope import CONTENT_TYPE, TYPE_PREFIX
from fedbus.bus.schemas.payload import BusMessage, Payload, live_messages, payloads
from fedbus.bus.schemas.subjects import EVENT_STREAM, address

_SCHEMAS = "#/components/schemas/{model}"


def document(description: str) -> dict[str, Any]:
    """Return the AsyncAPI 3 document as JSON values, with ``description`` as its introduction."""
    durable = payloads()
    live = live_messages()
    _, schemas = models_json_schema([(message, "validation") for message in (*durable, *live)], ref_template=_SCHEMAS)
    channels: dict[str, Any] = {}
    messages: dict[str, Any] = {}
    for payload in durable:
        messages[payload.__name__] = _event_message(payload)
        channels[payload.TYPE] = _channel(payload, f"stream {EVENT_STREAM}, written once")
    for message in live:
        messages[message.__name__] = _message(message, message.__name__, {"$ref": _ref(message)}, "application/json")
        channels[message.__name__.lower()] = _channel(message, "core NATS, not stored")
    return {
        "asyncapi": "3.0.0",
        "info": {"title": "fedbus", "version": "1", "description": description},
        "defaultContentType": "application/json",
        "channels": channels,
        "operations": {
            f"{action}.{key}": _operation(action, key) for key in channels for action in ("send", "receive")
        },
        "components": {"messages": messages, "schemas": schemas["$defs"]},
    }


def _channel(message: type[BusMessage], description: str) -> dict[str, Any]:
    """Describe the NATS subject of a message class."""
    return {
        "address": address(message),
        "description": description,
        "messages": {message.__name__: {"$ref": f"#/components/messages/{message.__name__}"}},
        "parameters": {name: {"description": token.description} for name, token in message.TOKENS.items()},
    }


def _operation(action: str, channel: str) -> dict[str, Any]:
    return {"action": action, "channel": {"$ref": f"#/channels/{channel}"}}


def _event_message(payload: type[Payload]) -> dict[str, Any]:
    """Describe an event: the CloudEvents envelope around its payload."""
    text = {"type": "string"}
    envelope = {
        "type": "object",
        "required": ["specversion", "id", "source", "type", "data"],
        "properties": {
            "specversion": {"const": "1.0"},
            "id": {**text, "minLength": 1, "maxLength": 128},
            "source": {**text, "minLength": 1, "maxLength": 256},
            "type": {"const": TYPE_PREFIX + payload.TYPE},
            "subject": text,
            "time": {**text, "format": "date-time"},
            "datacontenttype": text,
            "traceparent": {**text, "description": "W3C Trace Context"},
            "correlationid": {**text, "description": "the run"},
            "causationid": {**text, "description": "id of the event that caused this one"},
            "cpums": {
                "type": "integer",
                "minimum": 0,
                "description": "milliseconds of CPU time that the publisher used since its previous event",
            },
            "data": {"$ref": _ref(payload)},
        },
    }
    return _message(payload, payload.TYPE, envelope, CONTENT_TYPE)


def _message(model: type[BaseModel], name: str, body: dict[str, Any], content_type: str) -> dict[str, Any]:
    return {"name": name, "summary": inspect.getdoc(model), "contentType": content_type, "payload": body}


def _ref(model: type[BaseModel]) -> str:
    return _SCHEMAS.format(model=model.__name__)
