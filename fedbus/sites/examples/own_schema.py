"""Record how a site's own table differs from the schema of a run, for the model that the site exports.

The run's schema has the names on which all sites have agreed. A site may spell them differently, or translate its
columns and values with ``--map``. Its exported model should still read the site's own files.
"""

from __future__ import annotations

from fedbus.bus.process.files import write_atomically
from fedbus.data.sites.mapping import own_headers, value_changes
from fedbus.data.sites.source import SiteSource
from fedbus.data.tables.schema import TableSchema, schema_file
from fedbus.sites.learner import SiteRun, SiteSetup


def note_mapped_values(setup: SiteSetup, run: SiteRun, source: SiteSource) -> None:
    """Save a sentence on the values that ``--map`` replaces, for the description of the exported model."""
    run.own_values.unlink(missing_ok=True)
    if changes := value_changes(source, setup.mapping):
        sentence = f"the model knows only the values after --map, so replace in new rows too: {', '.join(changes)}"
        write_atomically(run.own_values, sentence.encode())


def write_own_schema(setup: SiteSetup, run: SiteRun, source: SiteSource, schema: TableSchema) -> None:
    """Save the run's schema under the site's own headers, so that the exported model can read the site's files."""
    table = source.contents.table
    # A column has three names: in the site's file, after --map (`table.columns`), and in the run's schema. The last two
    # can still differ in case or blanks. `naming` returns the table with the schema's spelling, in the same order.
    file_header_of = own_headers(source, setup.mapping)
    schema_names = table.naming(column.name for column in schema.columns).columns
    # This maps each name in the schema to the header in the file.
    headers = {
        name: file_header_of.get(mapped, mapped) for name, mapped in zip(schema_names, table.columns, strict=False)
    }
    columns = [column.model_copy(update={"name": headers.get(column.name, column.name)}) for column in schema.columns]
    own_schema = schema.model_copy(update={"columns": tuple(columns)})
    scaling = run.dataset.scaling
    if scaling is not None:
        # The means and deviations for standardising are labelled with the columns' names too.
        scaling = scaling.model_copy(update={"columns": own_schema.value_names})
    write_atomically(run.own_schema, schema_file(own_schema, scaling).to_json())
    note_mapped_values(setup, run, source)
