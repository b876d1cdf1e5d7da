"""Explain a pydantic ``ValidationError`` in one sentence, for error messages about data from other programs."""

from __future__ import annotations

from pydantic import ValidationError

from fedbus.bus.schemas.values import NAME_PATTERN

MAX_PROBLEMS = 50
"""Above this number only the count is reported, because pydantic needs time to describe each error."""
_SENTENCES = {
    "json_invalid": "it is not JSON, or cut off",
    "json_type": "it is not JSON",
    "missing": "is missing",
    "int_parsing": "it is not a whole number",
    "int_from_float": "it is not a whole number",
    "float_parsing": "it is not a number",
    "model_type": "it is not an object with fields",
    "dict_type": "it is not an object with fields",
    "model_attributes_type": "it is not an object with fields",
}
"""Plain wording for some of pydantic's error types. Most others keep pydantic's own message."""


def describe_error(error: ValidationError, *, part: str = "field") -> str:
    """Return the first error and its location in the data, such as ``users.0.user is missing``.

    If there are more than ``MAX_PROBLEMS`` errors, the sentence only has their number. It does not quote wrong values,
    except those in the message of a schema's own validator.

    Args:
        part: the word for a field in the sentence, such as "setting" for the fields of a strategy.
    """
    location, sentence = first_problem(error, part=part)
    if not location:
        return sentence
    separator = " " if sentence == _SENTENCES["missing"] else ": "
    return location + separator + sentence


def first_problem(error: ValidationError, *, part: str = "field") -> tuple[str, str]:
    """Return the location and the sentence of ``describe_error``. The location is empty if no one field is at fault."""
    if (count := error.error_count()) > MAX_PROBLEMS:
        return "", f"it has {count:,} errors"
    first, *others = error.errors(include_url=False, include_input=False)
    # For a union such as ``int | float``, pydantic reports one error for each type, and appends the type to the
    # location. Only the error of float explains why NaN is refused, so prefer that one, without the appended type.
    parent = first["loc"][:-1]
    for other in others:
        if (other["type"], other["loc"]) == ("finite_number", (*parent, "float")):
            first = {**other, "loc": parent}
    location = ".".join(map(str, first["loc"]))
    sentence = _SENTENCES.get(first["type"], "")
    if first["type"] == "extra_forbidden":
        sentence = f"there is no such {part}"
    elif first["type"] == "string_pattern_mismatch" and first["ctx"]["pattern"] == f"^{NAME_PATTERN.pattern}$":
        sentence = "a name has 1 to 64 letters, digits, - or _, and begins with a letter or digit"
    elif first["type"] in ("union_tag_invalid", "union_tag_not_found"):
        tag = first["ctx"]["discriminator"].strip("'")
        expected = first["ctx"].get("expected_tags")
        sentence = f"there is no such {tag}; there are {expected}" if expected else f"{tag} is missing"
    return location, sentence or first["msg"].removeprefix("Value error, ")
