"""Propose the line of a plan that converts the numbers of sites with another unit."""

from __future__ import annotations

import json
import math
from collections import defaultdict

from fedbus.data.sites.sums import BySite, moments
from fedbus.data.tables.questions import value_line

_CUSTOMARY_FACTORS = (1.611, 2.20462, 2.54, 7.50062, 10, 12, 18.016, 30.4375, 38.67, 60, 88.4, 100, 365.25, 1000)
"""Pounds, inches, kPa, powers of ten, units of time, and moles of haemoglobin, glucose, cholesterol and creatinine."""
_NEAR = math.log(1.1)
"""The means of two sites with the same unit seldom differ by more than a tenth."""
_POSSIBLE = math.log(1.25)
"""Those of small sites, or of other patients, can differ by a quarter."""


def conversion_advice(name: str, odd: BySite, usual: BySite) -> str:
    """Return how to bring the ``odd`` sites to the unit of the ``usual`` ones. It ends with the plan's line."""
    usual_mean, _ = moments(sums for column in usual.values() for sums in column.sums)
    ratios = {site: usual_mean / moments(column.sums)[0] for site, column in odd.items()}
    sizes = [max(ratio, 1 / ratio) for ratio in ratios.values()]
    possible = [factor for factor in _CUSTOMARY_FACTORS if min(_gap(size, factor) for size in sizes) < _POSSIBLE]
    others = [f"{factor:g}" for factor in possible if f"{factor:g}" not in map(_factor, sizes)]
    rivals = f", which may also be {' or '.join(others)}" if others else ""
    return f"check the factor in this line{rivals}, and add the line under [variables]: {_line(name, ratios)}"


def _line(name: str, ratios: dict[str, float]) -> str:
    sites_by_step = defaultdict[str, list[str]](list)
    for site, ratio in ratios.items():
        sites_by_step[f"* {_factor(ratio)}" if ratio > 1 else f"/ {_factor(1 / ratio)}"].append(json.dumps(site))
    value = operand = name if name.isidentifier() and name.isascii() else f"`{name}`"
    for step, sites in sites_by_step.items():
        value = f"ifelse(site() %in% c({', '.join(sites)}), {operand} {step}, {value})"
    return value_line(name, value)


def _gap(ratio: float, factor: float) -> float:
    return abs(math.log(abs(ratio) / factor))


def _factor(ratio: float) -> str:
    distance, factor = min((_gap(ratio, factor), factor) for factor in _CUSTOMARY_FACTORS)
    rounded = float(f"{ratio:.2g}")
    return f"{factor if distance < _NEAR else rounded:g}"
