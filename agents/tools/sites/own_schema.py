"""Record how a site's own table differs from the schema of a run, for the model that the site exports.

The run's schema has the names on which all sites have agreed. A site may spell them differently, or translate its
columns and values with ``--map``. Its exported model should still read the site's own files.
"""

from __future__ import annotations

from fedbus.agents.tools.sites.learner import SiteRun, SiteSetup
from fedbus.bus.process.files import write_atomically
from fedbus.data.sites.mapping import own_headers, value_changes
from fedbus.data.sites.source import SiteSource
from fedbus.data.tables.schema import TableSchema, schema_file


def note_mapped_values(setup: SiteSetup, run: SiteRun, source: SiteSource) -> None:
    """Save a sentence on the values that ``--map`` replaces, for the description of the exported model."""
    run.own_values.unlink(missing_ok=True)
    if changes := value_changes(source, setup.mapping):
        sentence = f"the model knows only the values after --map, so replace in new rows too: {', '.join(changes)}"
        write_atomically(run.own_values, sentence.encode())


def write_own_schema(setup: SiteSetup, run: SiteRun, source: SiteSource, schema: TableSchema) -> None:
    """Save the schema with the site's own headers, so that its export reads rows like those of its training."""
    table = source.contents.table
    in_file = own_headers(source, setup.mapping)
    in_schema = table.naming(column.name for column in schema.columns).columns
    headers = {name: in_file.get(mapped, mapped) for name, mapped in zip(in_schema, table.columns, strict=False)}
    columns = [column.model_copy(update={"name": headers.get(column.name, column.name)}) for column in schema.columns]
    own_schema = schema.model_copy(update={"columns": tuple(columns)})
    scaling = run.dataset.scaling
    if scaling is not None:
        scaling = scaling.model_copy(update={"columns": own_schema.value_names})
    write_atomically(run.own_schema, schema_file(own_schema, scaling).to_json())
    note_mapped_values(setup, run, source)
