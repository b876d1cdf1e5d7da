"""List the columns that a site withholds, and say so to its operator."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from fedbus.data.sites.column_kinds import id_kind
from fedbus.data.sites.personal.examples import personal_columns
from fedbus.data.sites.source import SiteSource
from fedbus.data.tables.table import Table
from fedbus.data.wording import listed

_SHOWN_COLUMNS = 20


def withheld_columns(source: SiteSource, allowed: Collection[str]) -> dict[str, str]:
    """Return what each withheld column has, at a site without a privacy budget."""
    data = source.data
    if isinstance(data, Table):
        kinds = {name: id_kind(name, source.contents, source.persons) for name in source.contents}
    else:
        kinds = {} if isinstance(data, Mapping) else {**personal_columns(data)}
    return {name: kind for name, kind in kinds.items() if kind and name not in allowed}


def withheld_in_words(kinds: Mapping[str, str]) -> str:
    """Name the withheld columns, and the option that releases one."""
    columns = listed([f"{name} ({kind})" for name, kind in kinds.items()], _SHOWN_COLUMNS)
    return f"the site withholds {columns}; if a column is harmless, release it with --allow COLUMN"
