"""Decide once which columns a site with a privacy budget withholds, and keep that in the site's folder.

The coordinator sees which columns are withheld, and no noise covers that. So no later row may change it.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from pydantic import TypeAdapter, ValidationError

from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.bus.process.files import write_atomically
from fedbus.bus.process.systems import create_private_folder
from fedbus.data.sites.column_kinds import is_named_id
from fedbus.data.sites.mapping import own_headers
from fedbus.data.sites.noisy_summary import DECIDING_CELLS
from fedbus.data.sites.personal.columns import kind_of_content
from fedbus.data.sites.source import SiteSource
from fedbus.data.tables.spellings import folded
from fedbus.data.tables.useless_columns import ID
from fedbus.sites.learner import SiteSetup
from fedbus.sites.records.budget import BUDGET

_FILE = "personal.json"
_KINDS = TypeAdapter(dict[str, str])
"""What makes each column personal, or "", by its folded header in the site's file."""


def withheld_under_budget(source: SiteSource, setup: SiteSetup) -> dict[str, str]:
    """Return what each withheld column has. Raise WrongUsageError if the record of earlier decisions is damaged."""
    contents = source.contents
    personal = _personal_columns(source, setup)
    allowed = {*map(folded, setup.allowed)}
    kinds = {name: ID if is_named_id(contents.table, name) else personal[name] for name in contents}
    return {name: kind for name, kind in kinds.items() if kind and folded(name) not in allowed}


def recorded_ids(setup: SiteSetup, names: Iterable[str]) -> list[str]:
    """Return those of the columns that `withheld_under_budget` has once taken for the ids of recurring persons."""
    assert setup.budget is not None
    kinds = _read(setup.budget.folder / BUDGET / _FILE)
    return [name for name in names if kinds.get(folded(name)) == ID]


def _personal_columns(source: SiteSource, setup: SiteSetup) -> dict[str, str]:
    """Return the recorded kind of each column. Judge and record those that have enough cells for the first time."""
    assert setup.budget is not None
    path = setup.budget.folder / BUDGET / _FILE
    stored = _read(path)
    # Until something has left the site, its operator may try any file.
    kinds = dict(stored) if setup.budget.ledger.accounts else {}
    renamed = own_headers(source, setup.mapping)
    headers = {name: renamed.get(name, name) for name in source.contents}
    for name, header in headers.items():
        if folded(header) not in kinds and source.contents[name].filled >= DECIDING_CELLS:
            kind = kind_of_content(header, source.contents[name], DECIDING_CELLS)
            kinds[folded(header)] = kind or (ID if source.persons.column in (name, header) else "")
    if kinds != stored:
        create_private_folder(path.parent)
        write_atomically(path, _KINDS.dump_json(kinds, indent=1))
    return {name: kinds.get(folded(header), "") for name, header in headers.items()}


def _read(path: Path) -> dict[str, str]:
    try:
        return _KINDS.validate_json(path.read_bytes())
    except FileNotFoundError:
        return {}
    except ValidationError, OSError:
        hint = "restore it, or delete it; the site then judges its columns again"
        raise WrongUsageError(f"cannot read {path.absolute()}", hint=hint) from None
