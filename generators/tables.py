"""Write Markdown tables and describe JSON schemas in words, for the generated pages of docs/."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable
from typing import Any

BOUNDS = {"minimum": "≥ {}", "exclusiveMinimum": "> {}", "maximum": "≤ {}", "exclusiveMaximum": "< {}"}
TYPES = {"integer": "integer", "number": "number", "boolean": "true or false", "string": "text", "null": "null"}
NAMED_TEXTS = {"^[A-Za-z0-9][A-Za-z0-9_-]{0,63}$": "name", "^[0-9a-f]{64}$": "SHA-256"}
"""The patterns that many fields have. Their pages explain them once."""


def type_of(schema: dict[str, Any], sections: Collection[str] = ()) -> str:
    """Describe a JSON schema in words. Models in ``sections`` become links to their section on the page."""
    if "const" in schema:
        return f"`{json.dumps(schema['const'])}`"
    if "enum" in schema:
        return "one of " + ", ".join(f"`{json.dumps(option)}`" for option in schema["enum"])
    if "$ref" in schema:
        name = schema["$ref"].rsplit("/", 1)[1]
        return f"[{name}](#{name.lower()})" if name in sections else "any JSON"
    if "anyOf" in schema:
        return " or ".join(type_of(option, sections) for option in schema["anyOf"])
    kind = schema.get("type")
    if kind == "array":
        inner = type_of(schema.get("items", {}), sections)
        counts = [
            text.format(schema[key])
            for key, text in (("minItems", "at least {}"), ("maxItems", "at most {}"))
            if key in schema
        ]
        return f"list of {inner}" + (f"; {', '.join(counts)}" if counts else "")
    if kind == "object":
        values = next(iter(schema.get("patternProperties", {}).values()), schema.get("additionalProperties"))
        return f"object of {type_of(values, sections)}" if isinstance(values, dict) else "object"
    if sections and schema.get("pattern") in NAMED_TEXTS:
        return NAMED_TEXTS[schema["pattern"]]
    if kind is None:
        return "any JSON"
    words = [TYPES[kind]]
    words += [text.format(f"{schema[key]:,}") for key, text in BOUNDS.items() if key in schema]
    if "maxLength" in schema:
        words.append(f"at most {schema['maxLength']} characters")
    if "pattern" in schema:
        words.append(f"matches `{schema['pattern']}`")
    return ", ".join(words)


def cell(text: object) -> str:
    """Return a text that fits into a table cell."""
    return " ".join(str(text).split()).replace("|", "\\|")


def table(head: tuple[str, ...], rows: Iterable[tuple[object, ...]]) -> str:
    """Return a Markdown table."""
    lines = [head, ("---",) * len(head), *rows]
    return "\n".join(f"| {' | '.join(str(cell) for cell in line)} |" for line in lines)
