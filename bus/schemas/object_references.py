"""Find the references to stored objects inside an event.

Marks in a field's annotation say how to treat its objects, as in ``Annotated[Ref, Document(RunDataset)]``. In this
module, a "model" is always a pydantic model.
"""

from __future__ import annotations

import functools
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any, get_args

from pydantic import BaseModel

from fedbus.bus.schemas.values import Ref


@dataclass(frozen=True)
class Document:
    """Marks the references in a field as JSON objects of class ``model``, which may refer to further objects."""

    model: type[BaseModel]


@dataclass(frozen=True)
class Bulk:
    """Marks the references in a field as bulk data, such as training examples. By default, recordings omit it."""


BULK = Bulk()


@dataclass(frozen=True)
class Reference:
    """A reference with the marks of its field. ``document`` is the class that parses the object, if it is marked so."""

    ref: Ref
    document: type[BaseModel] | None
    bulk: bool


def references(value: BaseModel) -> Iterator[Reference]:
    """Yield every reference inside a model, depth first, in the order of its fields."""
    marks = _marks(type(value))
    for name in type(value).model_fields:
        yield from _inside(getattr(value, name), *marks[name])


def differ_only_in_buckets(one: BaseModel, other: BaseModel) -> bool:
    """Return whether two models are equal apart from where their objects are stored, which an upgrade can change."""
    return _without_buckets(one) == _without_buckets(other)


def _without_buckets(value: object) -> object:
    if isinstance(value, Ref):
        return value.model_copy(update={"bucket": ""})
    if isinstance(value, BaseModel) and any(references(value)):
        return value.model_copy(update={name: _without_buckets(field) for name, field in value})
    return value


def _inside(value: object, document: type[BaseModel] | None, bulk: bool) -> Iterator[Reference]:
    """Yield the references in a field's value. Containers pass the field's marks on, but a nested model has its own."""
    if isinstance(value, Ref):
        yield Reference(value, document, bulk)
    elif isinstance(value, BaseModel):
        yield from references(value)
    elif isinstance(value, tuple | list):
        for item in value:
            yield from _inside(item, document, bulk)
    elif isinstance(value, Mapping):
        for item in value.values():
            yield from _inside(item, document, bulk)


@functools.cache
def _marks(model: type[BaseModel]) -> dict[str, tuple[type[BaseModel] | None, bool]]:
    """Return for each field the model of its documents and whether it is bulk.

    A mark counts at any depth of the field's annotation.
    """
    by_field = {}
    for name, field in model.model_fields.items():
        marks = [*field.metadata, *_nested(field.annotation)]
        documents = [mark.model for mark in marks if isinstance(mark, Document)]
        by_field[name] = (documents[0] if documents else None, BULK in marks)
    return by_field


def _nested(annotation: object) -> Iterator[Any]:
    """Yield the metadata of every ``Annotated`` inside a type, such as in ``tuple[Annotated[Ref, BULK], ...]``."""
    yield from getattr(annotation, "__metadata__", ())
    for argument in get_args(annotation):
        yield from _nested(argument)
