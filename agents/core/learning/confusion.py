"""Write and read a confusion matrix as JSON, without its zeros if it has many classes."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any

from pydantic import BeforeValidator, Field, PlainSerializer

from fedbus.bus.schemas.values import Frozen

MAX_DENSE_CLASSES = 100
"""Largest number of classes whose matrix is written in full. A thousand classes have a million cells, nearly all 0."""


class _Sparse(Frozen):
    """A square matrix without its zeros. A cell is [true class, predicted class, count]."""

    classes: int = Field(ge=1, le=10_000)
    cells: tuple[tuple[int, int, int], ...]

    def rows(self) -> list[list[int]]:
        """Return the whole matrix."""
        rows = [[0] * self.classes for _ in range(self.classes)]
        for true, predicted, count in self.cells:
            if not (0 <= true < self.classes and 0 <= predicted < self.classes):
                raise ValueError(f"[{true}, {predicted}, {count}] is outside of {self.classes} classes")
            rows[true][predicted] = count
        return rows


def _read(value: Any) -> Any:
    return _Sparse.model_validate(value).rows() if isinstance(value, Mapping) else value


def _write(rows: tuple[tuple[int, ...], ...]) -> Any:
    if len(rows) <= MAX_DENSE_CLASSES:
        return rows
    cells = []
    for true, row in enumerate(rows):
        if any(row):
            cells += [(true, predicted, count) for predicted, count in enumerate(row) if count]
    return _Sparse(classes=len(rows), cells=tuple(cells))


ConfusionCounts = Annotated[
    tuple[tuple[int, ...], ...], BeforeValidator(_read), PlainSerializer(_write, when_used="json")
]
"""A confusion matrix: numbers of examples, ``[true][predicted]``.

In JSON, it is a list of rows, or ``{"classes": n, "cells": [[true, predicted, count], …]}`` for more than
``MAX_DENSE_CLASSES`` classes. When reading, both forms are accepted, the second for up to 10,000 classes.
"""
