"""Propose the line of a plan that converts the numbers of sites with another unit."""

from __future__ import annotations

import json
import math
from collections import defaultdict

from fedbus.data.sites.sums import BySite, moments
from fedbus.data.tables.questions import plan_key

_CUSTOMARY_FACTORS = (2.20462, 2.54, 7.50062, 10, 12, 18.016, 30.4375, 38.67, 60, 88.4, 100, 365.25, 1000)
"""Pounds, inches, kPa, powers of ten, months, minutes and days, and mmol/L of glucose, cholesterol and creatinine."""
_NEAR = math.log(1.1)
"""The means of two sites with the same unit seldom differ by more than a tenth."""


def conversion_line(name: str, odd: BySite, usual: BySite) -> str:
    """Return the entry of ``[variables]`` that brings the ``odd`` sites to the unit of the ``usual`` ones."""
    usual_mean, _ = moments(sums for column in usual.values() for sums in column.sums)
    sites_by_step = defaultdict[str, list[str]](list)
    for site, column in odd.items():
        ratio = usual_mean / moments(column.sums)[0]
        sites_by_step[f"* {_factor(ratio)}" if ratio > 1 else f"/ {_factor(1 / ratio)}"].append(json.dumps(site))
    value = operand = name if name.isidentifier() and name.isascii() else f"`{name}`"
    for step, sites in sites_by_step.items():
        value = f"ifelse(site() %in% c({', '.join(sites)}), {operand} {step}, {value})"
    in_quotes = json.dumps(value, ensure_ascii=False) if "'" in value else f"'{value}'"
    return f"{plan_key(name)} = {{ value = {in_quotes} }}"


def _factor(ratio: float) -> str:
    distance, factor = min((abs(math.log(abs(ratio) / factor)), factor) for factor in _CUSTOMARY_FACTORS)
    rounded = float(f"{ratio:.2g}")
    return f"{factor if distance < _NEAR else rounded:g}"
