"""Merge the summaries of several sites into one schema, and name the conflicts between them."""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from statistics import median, median_low, mode

import numpy as np
from numpy.typing import NDArray

from fedbus.bus.schemas.values import MAX_CLASSES
from fedbus.data.class_names import lookup_key, sorted_names
from fedbus.data.errors import PreparationError
from fedbus.data.example_schema import ExampleSchema
from fedbus.data.examples import MAX_RANGE_RATIO
from fedbus.data.image_format import ImageFormat, as_size
from fedbus.data.preparing.options import DEFAULT_TOKENS
from fedbus.data.preparing.table_use import TEXT_COLUMN
from fedbus.data.sites.summary import ColumnSummary, Summary, Sums
from fedbus.data.tables import schema
from fedbus.data.tables.content import CONSTANT, ID, series_of
from fedbus.data.tables.label import MAX_LEVELS, levels_of, usual_label
from fedbus.data.tables.marks import NO, YES
from fedbus.data.tables.spellings import category_key, folded
from fedbus.data.tokens import BYTES
from fedbus.data.wording import Note, count_of, listed, quoted

BySite = Mapping[str, ColumnSummary]
"""One column, as each site describes it."""
_UNIT_FACTOR = 2
"""Ratio of two means that suggests other units. A kilogram has 2.2 pounds."""
_FEWEST_FOR_SCALE = 10
"""Fewest numbers whose mean and deviation can show another unit."""
_LEVEL_REACH = 20
"""Deviations between the mean of a quantity and its outermost levels."""
_FREE_TEXT = "free text"


def merge(summaries: Mapping[str, Summary], label: str | None, conflict: Note) -> schema.SchemaFile | ExampleSchema:
    """Return the schema for the kind of data that most sites have. Raise PreparationError if they allow none."""
    kind = mode(each.data for each in summaries.values())
    sites = {site: each for site, each in summaries.items() if each.data == kind}
    if len(sites) < len(summaries):
        kinds = _by_value({site: it.data.replace("table", "rows") for site, it in summaries.items()})
        conflict(f"the data differ: {kinds}; the schema fits only {listed(sites)}")
    by_key = defaultdict[str, dict[str, ColumnSummary]](dict)
    for site, summary in sites.items():
        keys = Counter(folded(column.name) for column in summary.columns)
        for column in summary.columns:
            by_key[folded(column.name) if keys[folded(column.name)] == 1 else column.name][site] = column
    columns = {mode(it.name for it in each.values()): each for each in by_key.values()}
    label = label or usual_label(columns)
    if label is None and (kind == "running text" or [*columns] == [TEXT_COLUMN]):
        return ExampleSchema(kind="windows", tokens=DEFAULT_TOKENS, classes=BYTES)
    name = label if label in columns else next((it for it in columns if folded(it) == folded(label or "")), None)
    if name is None:
        raise PreparationError(
            f"no site has a column {label or 'label'!r}; they have {listed(columns, 20) or 'none'}",
            hint="name the column to predict with --label" if kind == "table" else "leave out --label",
        )
    if lacking := [site for site in sites if site not in columns[name]]:
        conflict(f"the label {name} is missing at {listed(lacking)}, which cannot take part")
    predicted = _label(name, columns.pop(name), conflict)
    classes = predicted.classes if isinstance(predicted, schema.ClassLabel) else ()
    if classes and (images := [each.image for each in sites.values() if each.image]):
        size = as_size(median_low(it.height for it in images), median_low(it.width for it in images))
        image = ImageFormat(size=size, channels=3 if any(it.channels == 3 for it in images) else 1)
        return ExampleSchema(kind="images", image=image, classes=classes)
    sums, able = dict[str, list[Sums]](), [site for site in sites if site not in lacking]
    merged = {each: _column(each, found, able, sums, conflict) for each, found in columns.items()}
    reasons = {each: reason for each, reason in merged.items() if isinstance(reason, str)}
    if inputs := tuple(column for column in merged.values() if not isinstance(column, str)):
        return schema.SchemaFile(
            columns=inputs,
            label=predicted,
            left_out=tuple(schema.LeftOutColumn(name=each, reason=reason) for each, reason in reasons.items()),
            decimal=mode(each.decimal for each in sites.values()),
            day_first=mode(each.day_first for each in sites.values()),
            scaling=_scaling(inputs, sums),
        )
    if classes and (texts := [each for each, reason in reasons.items() if reason == _FREE_TEXT]):
        text = TEXT_COLUMN if TEXT_COLUMN in texts else texts[0]
        tokens = max(each.usual_length or DEFAULT_TOKENS for each in columns[text].values())
        return ExampleSchema(kind="texts", tokens=tokens, text=text, label=name, classes=classes)
    why = "".join(f"; {each}: {reason}" for each, reason in [*reasons.items()][:5])
    raise PreparationError(f"the sites have no input column in common{why}", hint="use the same columns at all sites")


def _label(name: str, found: BySite, conflict: Note) -> schema.ClassLabel | schema.QuantityLabel:
    filled = {site: each for site, each in found.items() if each.sums or each.frequent}
    if difference := _difference(filled):
        conflict(f"the label {name} has {difference}")
    rare = {site: each.count - sum((each.frequent or {}).values()) for site, each in found.items()}
    numbers = {site: each for site, each in filled.items() if each.type == "number" and each.sums}
    mean, deviation = _moments(each.sums[0] for each in numbers.values())
    if deviation and any(each.frequent is None for each in numbers.values()):
        mean, deviation = _moments(each.sums[0] for each in _in_usual_unit(name, numbers, conflict).values())
        # The levels are dense near the mean, and still reach rare, distant values.
        steps = np.sinh(np.linspace(-1, 1, MAX_LEVELS) * math.asinh(_LEVEL_REACH))
        low, high = mean - schema.SPREAD * deviation, mean + schema.SPREAD * deviation
        unit = mode(each.unit for each in numbers.values())
        return schema.QuantityLabel(
            name=name, low=low, high=high, levels=levels_of(mean + deviation * steps), unit=unit
        )
    owners = _owners(found, lambda word: lookup_key(word) if len(word) > 1 else word)
    if not 2 <= len(owners) <= MAX_CLASSES:
        raise PreparationError(
            f"the sites name {len(owners):,} of the classes in {name}, and a model needs 2 to {MAX_CLASSES:,}",
            hint="choose another --label; a site names no ids, and only classes with at least --min-count examples",
        )
    for site in found:
        if len(found) > 1 and (own := [quoted(word) for word, sites in owners.items() if sites == {site}]):
            conflict(f"only {site} names the class {listed(own)}")
        if lacking := [quoted(word) for word, sites in owners.items() if len(sites) > 1 and site not in sites]:
            conflict(f"{site} has few or no examples of the class {listed(lacking)}, so its scores hardly test that")
        if rare[site] > 0:
            conflict(
                f"{site} does not name the class of up to {count_of(rare[site], 'example')}, because it has too few "
                "of that class; if no other site names it either, add it to the classes in the schema"
            )
    return schema.ClassLabel(name=name, classes=sorted_names(owners))


def _column(
    name: str, found: BySite, sites: Sequence[str], sums: dict[str, list[Sums]], conflict: Note
) -> schema.Column | str:
    """Return a column of the schema, or the reason to leave it out. Add the values that need scaling to `sums`."""
    if (types := {each.type for each in found.values()}) == {"id"}:
        return ID
    filled: BySite = {site: each for site, each in found.items() if each.sums or each.frequent or each.type == "id"}
    lacking = [site for site in sites if site not in found]
    if reason := f"is missing at {listed(lacking)}" if lacking else (it := _difference(filled)) and f"has {it}":
        conflict(f"{name} {reason}, so it is left out")
        return f"it {reason}"
    if "text" in types or "id" in types or not filled:
        return _FREE_TEXT if "text" in types else "no site has enough cells or a frequent value"
    if empty := [site for site, each in found.items() if each.gaps > each.count]:
        conflict(f"{name} is empty in most rows of {listed(empty)}")
    if (types := {each.type for each in filled.values()}) == {"number"}:
        filled = _in_usual_unit(name, filled, conflict)
    parts = [[*part] for part in zip(*(each.sums for each in filled.values() if each.sums), strict=False)]
    mean, deviation = _moments(each for part in parts for each in part)
    if "yes-no" in types:
        return schema.YesNoColumn(name=name, gap=mean)
    if "words" in types:
        owners = _owners(filled, category_key)
        for site in filled if len(filled) > 1 else ():
            own = [word for word, sites in owners.items() if site in sites]
            if all(len(owners[word]) == 1 for word in own):
                conflict(f"{name} has {listed(map(quoted, own))} only at {site}; it may use other spellings")
        return schema.CategoryColumn(name=name, categories=tuple(sorted([*owners][: schema.MAX_CATEGORIES])))
    if not deviation and all(each.sums and each.sums[0].summed == each.count for each in found.values()):
        return CONSTANT
    low, high = mean - schema.SPREAD * deviation, mean + schema.SPREAD * deviation
    column: schema.Column
    if "date" in types:
        # These days are in the years 1 and 9999.
        first = math.floor(min(max(low, -719_000), 2_932_800))
        column = schema.DateColumn(name=name, first=str(np.datetime64(first, "D")), gap=mean - first)
    else:
        unit = max(each.unit for each in filled.values())
        column = schema.NumberColumn(name=name, low=low, high=high, gap=mean, width=max(1, len(parts)), unit=unit)
    sums.update(zip(schema.names_of(column), parts, strict=False))
    return column


def _difference(found: BySite) -> str:
    """Describe different types or units. Numbers without a unit, and a single answer such as no, fit others."""
    answers = YES | NO | {"0", "1"} if any(each.type == "yes-no" for each in found.values()) else set()
    types = {
        site: "yes-no"
        if each.frequent and {*map(str.lower, each.frequent)} <= answers
        else f"{len(each.sums)} numbers"
        if len(each.sums) > 1
        else each.type
        for site, each in found.items()
    }
    units = {site: each.unit for site, each in found.items() if each.unit}
    if len({*types.values()}) > 1:
        return f"different types ({_by_value(types)})"
    return f"different units ({_by_value(units)})" if len({*units.values()}) > 1 else ""


def _by_value(values: Mapping[str, str]) -> str:
    distinct = dict.fromkeys(values.values())
    return "; ".join(f"{value} at {listed(site for site in values if values[site] == value)}" for value in distinct)


def _in_usual_unit(name: str, found: BySite, conflict: Note) -> BySite:
    """Return the summaries of a column from the sites that use its usual unit. Other units would spoil the scaling.

    Report the other sites as a conflict. Also report a site whose column has one value that is unusual elsewhere.
    """
    varying = {}
    for site, each in found.items():
        if len(each.sums) == 1 and each.sums[0].summed:
            mean, deviation = _moments(each.sums)
            if not deviation and any(_is_unusual(mean, other) for other in found.values()):
                conflict(f"{name} is {mean:g} in {'nearly ' * (each.sums[0].summed < each.count)}all rows of {site}")
            elif deviation and mean > deviation / 2:
                varying[site] = mean, deviation
    if not varying:
        return found
    ranked = sorted(varying, key=varying.__getitem__)
    small, large, middle = ranked[0], ranked[-1], len(ranked) // 2
    (low, deviation), (high, _) = varying[small], varying[large]
    if not _are_far_apart(low, high, deviation):
        return found
    # The site with the median mean has the usual unit. Of two such sites, the one with more cells has it.
    usual = max(ranked[-1 - middle], ranked[middle], key=lambda site: found[site].count)
    odd = [site for site in varying if _is_multiple(*varying[site], *varying[usual])]
    advice = (
        f"the schema has the range of the other sites, so {listed(odd)} must convert it"
        if odd
        else "if so, convert it there and write the schema again"
    )
    conflict(f"{name} has the mean {low:.4g} at {small} and {high:.4g} at {large}; they may use other units; {advice}")
    return {site: each for site, each in found.items() if site not in odd}


def _are_far_apart(low: float, high: float, deviation: float) -> bool:
    return high > max(_UNIT_FACTOR * low, low + 3 * deviation)


def has_other_scale(numbers: NDArray[np.floating], column: schema.NumberColumn | schema.QuantityLabel) -> bool:
    """Return whether a site's numbers are those of the schema times a factor, as after a change of unit.

    A unit changes mean and deviation alike. Other patients, such as children, seldom do that.
    """
    numbers = numbers[~np.isnan(numbers)].astype(np.float64)
    usual, spread = (column.low + column.high) / 2, (column.high - column.low) / (2 * schema.SPREAD)
    return len(numbers) >= _FEWEST_FOR_SCALE and _is_multiple(
        float(numbers.mean()), float(numbers.std()), usual, spread
    )


def _is_multiple(mean: float, deviation: float, usual: float, spread: float) -> bool:
    """Return whether a mean and its deviation differ from the usual ones by about the same, large factor."""
    if mean <= 0 or not 0 < spread < 2 * usual:
        return False
    is_proportional = 1 / _UNIT_FACTOR < deviation / spread / (mean / usual) < _UNIT_FACTOR
    return is_proportional and _are_far_apart(min(mean, usual), max(mean, usual), spread)


def _is_unusual(value: float, column: ColumnSummary) -> bool:
    """Return whether a third or more of a site's rows must have other values, by Cantelli's inequality."""
    mean, deviation = _moments(column.sums)
    has_sums = any(each.summed for each in column.sums)
    return has_sums and not math.isclose(mean, value) and 2 * (mean - value) ** 2 >= deviation**2


def _owners(found: BySite, key: Callable[[str], str]) -> dict[str, set[str]]:
    """Return the sites that name each value, in its usual spelling. The most frequent value comes first."""
    spellings, sites = defaultdict[str, Counter[str]](Counter), defaultdict[str, set[str]](set)
    for site, each in found.items():
        for word, count in (each.frequent or {}).items():
            spellings[key(word)][word] += count
            sites[key(word)].add(site)
    return {
        spellings[it].most_common(1)[0][0]: sites[it] for it in sorted(sites, key=lambda it: -spellings[it].total())
    }


def _moments(sums: Iterable[Sums]) -> tuple[float, float]:
    """Return the mean and the deviation of all summed numbers. A variance within the error of rounding is 0."""
    parts = [*sums]
    count = sum(each.summed for each in parts) or 1
    mean = math.fsum(each.sum for each in parts) / count
    variance = math.fsum(each.sum_of_squares for each in parts) / count - mean**2
    return mean, math.sqrt(variance) if variance > 1e-14 * mean**2 else 0.0


def _scaling(columns: Sequence[schema.Column], sums: Mapping[str, list[Sums]]) -> schema.Scaling:
    """Return the scaling of all values. Those that are numbered alike share one, as in `standardise`."""
    moments = {name: _moments(sums.get(name, ())) for column in columns for name in schema.names_of(column)}
    for group in series_of(sums).values():
        sizes = [abs(moments[name][0]) + schema.SPREAD * moments[name][1] for name in group]
        if max(sizes) <= MAX_RANGE_RATIO * median(sizes):
            moments |= dict.fromkeys(group, _moments(each for name in group for each in sums[name]))
    moments |= {it.name: (it.gap or 0, moments[it.name][1]) for it in columns if isinstance(it, schema.DateColumn)}
    means, deviations = zip(*moments.values(), strict=True)
    return schema.Scaling(mean=means, deviation=tuple(each or 1 for each in deviations), columns=tuple(moments))
