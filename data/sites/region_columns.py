"""Recognise a column that names the site or its region.

When summaries are merged, values that differ between sites are reported as other spellings or other units. For a column
of regions, that would be a false alarm.
"""

from __future__ import annotations

import re

from fedbus.data.sites.summary import ColumnSummary
from fedbus.data.sites.sums import BySite, moments, sites_by_value
from fedbus.data.tables.spellings import category_key, words_of

_REGION_NAME = re.compile(
    r"((study|trial|home|addr|address|us) )?"
    r"(site|hosp(ital)?|clinic|cent(er|re)|inst(itution)?|facility|practice|school|branch|location|region|state|"
    r"province|county|country|district|city|town|zip|post ?code)( ?(code|name|number|num|no|nr))?"
)
_FEWEST_REGIONS = 3
"""Fewest sites whose disjoint words count as regions. With only two sites, different spellings are more likely."""


def has_region_name(name: str) -> bool:
    """Return whether a column is called `hospital`, `state` or the like."""
    return _REGION_NAME.fullmatch(words_of(name)) is not None


def names_regions(name: str, columns: BySite) -> bool:
    """Return whether a column names regions.

    Evidence: its name, or one value at each site, or sets of words that differ in size and do not overlap. Limits: it
    misses regions that sites share. Three sites with three different spellings can pass for regions.
    """
    if has_region_name(name):
        return True
    if all(map(_is_constant_number, columns.values())):
        # Each site has the same number in all its rows, such as the hospital's code.
        return True
    value_counts = [len(column.frequent or ()) for column in columns.values()]
    if 0 in value_counts:
        # A site lists no values, so there is nothing to compare.
        return False
    if max(value_counts) == 1:
        # Each site lists a single value, such as its own name.
        return True
    are_disjoint = all(len(sites) == 1 for sites in sites_by_value(columns, category_key).values())
    # Spellings of the same categories would be equally many at each site.
    return are_disjoint and len(columns) >= _FEWEST_REGIONS and len({*value_counts}) > 1


def _is_constant_number(column: ColumnSummary) -> bool:
    _, deviation = moments(column.sums)
    return bool(column.sums) and not deviation
