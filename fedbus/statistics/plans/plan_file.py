"""Define the keys of a plan's file. The description of each field says in a message what its value must be."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from datetime import date
from difflib import get_close_matches
from typing import Annotated, Any, Literal

from pydantic import BaseModel, BeforeValidator, ConfigDict, Field, ValidationError

from fedbus.data.wording import quoted
from fedbus.statistics.plans.mistakes import MistakeError, Mistakes, Place, nearest
from fedbus.statistics.studies.limits import MAX_LEVELS, MAX_LISTED_VALUES, MAX_NAME, MAX_TERMS, MAX_TEXT
from fedbus.statistics.studies.plan import Accepted

_OTHER_WORDS = {
    "levels": "categories",
    "labels": "categories",
    "reference": "categories",
    "subset": "where",
    "filter": "where",
    "na": "missing",
    "case": "spellings",
    "century": "range",
}
"""The keys that users of R are likely to mean."""


def _undotted(content: object) -> object:
    """Return a table with the key ph.ecog where TOML has read a table ph with the key ecog."""
    if not isinstance(content, dict):
        return content
    flat: dict[str, object] = {}
    for name, value in content.items():
        inner = _undotted(value)
        flat |= {f"{name}.{key}": item for key, item in inner.items()} if isinstance(inner, dict) else {name: value}
    return flat


def _as_list(content: object) -> object:
    return content if isinstance(content, list | dict) else [content]


Word = Annotated[str, Field(min_length=1, max_length=MAX_NAME)]
Label = Annotated[str, Field(max_length=MAX_NAME, description=f"a text of at most {MAX_NAME} characters")]
Where = Annotated[
    list[str] | dict[str, str],
    BeforeValidator(_as_list),
    Field(description='a condition such as "age >= 18", a list of them, or a table with a label for each'),
]


class Section(BaseModel):
    """A TOML table of the plan's file. It is strict: a number in quotes is a mistake."""

    model_config = ConfigDict(strict=True, frozen=True, allow_inf_nan=False)


class PlanFile(Section):
    """The top of the file. Each of its tables is checked separately, so that a mistake in one hides no other."""

    title: str = Field("", max_length=MAX_TEXT, description=f"a text of at most {MAX_TEXT:,} characters")
    where: Where = []
    variables: dict[str, Any] = Field({}, description="a table, written as [variables]")
    baseline: dict[str, Any] | None = Field(None, description="a table, written as [baseline]")
    models: dict[str, Any] = Field({}, description="written as [models.NAME]")
    curves: dict[str, Any] = Field({}, description="written as [curves.NAME]")
    validations: dict[str, Any] = Field({}, description="written as [validations.NAME]")


class Declaration(Section):
    """An entry of ``[variables]``."""

    label: Label = ""
    value: str | None = Field(None, description='an expression in quotes, such as "weight / height^2"')
    type: Literal["number", "yes-no", "date", "category"] | None = Field(
        None, description='"number", "yes-no", "date" or "category"'
    )
    categories: Annotated[list[Word | float] | dict[Word, Word], BeforeValidator(_undotted)] = Field(
        [],
        min_length=1,
        max_length=MAX_LEVELS,
        description=f'up to {MAX_LEVELS} codes, such as ["F", "M"] or {{ 1 = "Male", 2 = "Female" }}',
    )
    range: list[Annotated[float, Field(allow_inf_nan=True)]] | list[date] = Field(
        [], min_length=2, max_length=2, description="two limits, such as [0, inf] or [2020-01-01, 2024-12-31]"
    )
    missing: Annotated[list[Word | float], BeforeValidator(_as_list)] = Field(
        [], max_length=MAX_LISTED_VALUES, description=f'up to {MAX_LISTED_VALUES:,} codes, such as [999, "refused"]'
    )
    misfits: Literal["stop", "missing"] = Field("stop", description='"stop" or "missing"')
    bounds: bool = Field(False, description="true or false, without quotes")
    spellings: Literal["ask", "merge"] = Field("ask", description='"ask" or "merge"')
    accept: Annotated[list[Accepted], BeforeValidator(_as_list)] = Field(
        [], description='a list with "codes", "differences" or "single_rows"'
    )


class AnalysisSection(Section):
    """The keys that all analyses take."""

    label: Label = ""
    where: Where = []


class BaselineSection(AnalysisSection):
    """``[baseline]``: the table that describes the patients, in the groups of ``by``."""

    by: str | None = Field(None, description='one variable, such as "arm"')
    columns: Annotated[list[str], BeforeValidator(_as_list)] = Field(
        min_length=1, max_length=MAX_TERMS, description=f'a list of 1 to {MAX_TERMS} variables, such as ["age", "sex"]'
    )
    rows: Literal["first", "all"] | None = Field(None, description='"first" or "all"')


class RegressionSection(AnalysisSection):
    """The keys that models and validations share."""

    formula: str = Field(description='a text such as "died ~ arm + age"')
    family: str | None = Field(None, description='"gaussian", "binomial" or "poisson"')
    cluster: str | None = Field(None, description='the name of a column, such as "id"')


class ModelSection(RegressionSection):
    """``[models.NAME]``: a regression to fit. ``by_site`` also compares one term between the sites."""

    by_site: str | None = Field(None, description='one term of the formula, such as "arm"')


class ValidationSection(RegressionSection):
    """``[validations.NAME]``: given coefficients, whose predictions are scored on the sites' rows."""

    coefficients: Annotated[dict[str, float] | str, BeforeValidator(_undotted)] = Field(
        description='numbers such as { "(Intercept)" = -5.1, age = 0.04 }, or the path of a coefficients.csv'
    )
    model: str | None = Field(None, description="the name of a model in the file of coefficients")


class CurvesSection(AnalysisSection):
    """``[curves.NAME]``: survival curves, on a grid of times that all sites share."""

    formula: str = Field(description='a text such as "Surv(days, died) ~ arm"')
    every: float = Field(gt=0, description="a positive number without quotes: the time between two points")
    until: float | None = Field(None, gt=0, description="a positive number without quotes: the end of follow-up")
    rows: Literal["first"] | None = Field(None, description='"first"')


def read_section[SectionT: Section](
    kind: type[SectionT], content: object, place: Place, mistakes: Mistakes
) -> SectionT:
    """Return a table of the file, and record its mistakes. Raise MistakeError if they leave its meaning open."""
    fields = kind.model_fields
    if not isinstance(content, dict):
        name = place.key[-1]
        example = f'{name} = {{ label = "…" }}' if kind is Declaration else f"[{place.key[0]}.NAME] above it"
        advice = f"move {name} above the first table" if name in ("title", "where") else f"write {example}"
        raise MistakeError(f"a table must come here; {advice}", place)
    for key in map(str, content):
        if key not in fields:
            mistakes.add(f"there is no key {quoted(key)}{nearest(_OTHER_WORDS.get(key, key), fields)}", place / key)
    try:
        return kind.model_validate(content)
    except ValidationError as error:
        wrong_keys = {str(detail["loc"][0]) for detail in error.errors()}
    for key in wrong_keys:
        fault = "this must be" if key in content else "this key is missing; it must be"
        mistakes.add(f"{fault} {fields[key].description}", place / key)
    if kind is Declaration or any(fields[key].is_required() for key in wrong_keys):
        raise MistakeError
    return kind.model_validate({key: value for key, value in content.items() if key not in wrong_keys})


def declared_names(variables: Mapping[str, object], prefix: str = "") -> Iterator[tuple[str, object]]:
    """Yield the entries of ``[variables]``. A name such as ph.ecog needs no quotes, although TOML splits it."""
    for name, content in variables.items():
        if not isinstance(content, dict):
            yield prefix + name, content
            continue
        longer = {key: value for key, value in content.items() if _is_declaration(key, value)}
        yield from declared_names(longer, f"{prefix}{name}.")
        own = {key: value for key, value in content.items() if key not in longer}
        if own or not longer:
            yield prefix + name, own


def _is_declaration(key: str, content: object) -> bool:
    if _OTHER_WORDS.get(key, key) == "categories" or not isinstance(content, dict):
        return False
    # Either key can be misspelt, and the message should name the right one.
    has_keys_of_one = any(get_close_matches(name, Declaration.model_fields) for name in content)
    return has_keys_of_one or any(isinstance(value, dict) for value in content.values())
