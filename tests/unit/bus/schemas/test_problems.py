"""Validation errors are explained in a sentence, with their location and without quoting the data."""

from __future__ import annotations

from typing import Annotated, Literal

import pytest
from pydantic import BaseModel, ConfigDict, Field, ValidationError, field_validator

from fedbus.bus.schemas.problems import describe_error
from fedbus.bus.schemas.values import Frozen


class Door(BaseModel):
    model_config = ConfigDict(extra="forbid")
    width: int

    @field_validator("width")
    @classmethod
    def _even(cls, width: int) -> int:
        if width % 2:
            raise ValueError("doors are even")
        return width


class Window(BaseModel):
    kind: Literal["window"]


class Gate(BaseModel):
    kind: Literal["gate"]


class House(BaseModel):
    doors: list[Door]
    opening: Annotated[Window | Gate, Field(discriminator="kind")] | None = None


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "it is not JSON, or cut off"),
        ("[1]", "it is not an object with fields"),
        ('{"doors": [{}]}', "doors.0.width is missing"),
        ('{"doors": [{"width": 2, "colour": "secret"}]}', "doors.0.colour: there is no such field"),
        ('{"doors": [{"width": 3}]}', "doors.0.width: doors are even"),
        (
            '{"doors": [], "opening": {"kind": "hole"}}',
            "opening: there is no such kind; there are 'window', 'gate'",
        ),
        ('{"doors": [], "opening": {}}', "opening: kind is missing"),
    ],
)
def test_an_error_is_explained_in_a_sentence(text: str, message: str) -> None:
    with pytest.raises(ValidationError) as problem:
        House.model_validate_json(text)
    assert describe_error(problem.value) == message


@pytest.mark.parametrize("value", [float("nan"), float("inf")])
def test_a_value_of_several_types_is_refused_because_it_is_not_finite(value: float) -> None:
    class Settings(Frozen):
        params: dict[str, bool | int | float | str]

    with pytest.raises(ValidationError) as problem:
        Settings(params={"x": value})
    assert describe_error(problem.value) == "params.x: Input should be a finite number"
