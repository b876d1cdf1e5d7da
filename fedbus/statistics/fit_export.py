"""Produce the files that ``fedbus model export`` writes for a fit: the ONNX model, and a README on how to use it."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from string import Template
from textwrap import indent

import numpy as np
import onnx
from numpy.typing import NDArray

from fedbus.agents.core.schemas.fits import FitResult
from fedbus.artifacts.exported.inference import MODEL_SPEC_KEY, TASK_TYPE_KEY
from fedbus.artifacts.exported.table_program import has_plain_cells, table_usage
from fedbus.artifacts.fit_manifest import FitManifest
from fedbus.artifacts.graph_names import INPUTS
from fedbus.bus.process.files import write_atomically
from fedbus.data.tables.encode import fillings_of, positions_of
from fedbus.data.tables.imputed_values import may_be_measured
from fedbus.data.tables.schema import TableSchema
from fedbus.data.wording import markdown_text
from fedbus.statistics.fit_graph import graph_of
from fedbus.statistics.fit_tables import COEFFICIENTS, result_in_words
from fedbus.statistics.fits.families import family_named
from fedbus.statistics.fits.model import TableModel


def write_graph(
    model: TableModel, manifest: FitManifest, path: Path, properties: Mapping[str, str], filled_by: TableSchema | None
) -> None:
    """Write the ONNX file. Its metadata are the task type, the model's description, and ``properties``.

    ``filled_by`` is the schema that has imputed the missing values of the rows before the fit, if one has.
    """
    graph = graph_of(model, _unnoticed_fillings(filled_by) if filled_by else None)
    described = {TASK_TYPE_KEY: manifest.kind, MODEL_SPEC_KEY: manifest.model.model_dump_json()}
    onnx.helper.set_model_props(graph, {**described, **properties})
    write_atomically(path, graph.SerializeToString())


def _unnoticed_fillings(table: TableSchema) -> NDArray[np.float32]:
    """Return the imputed values that the fit has taken for real ones, and NaN for those that it has recognised."""
    fillings = fillings_of(table)
    for column, positions in positions_of(table.columns):
        if column.type != "category" and column.gap is not None and not may_be_measured(column.gap):
            fillings[positions] = np.nan
    return fillings


def readme_of(result: FitResult, table: TableSchema, about: str, graph: str) -> str:
    """Return the README.md. ``about`` is Markdown on the run, and ``graph`` the name of the ONNX file."""
    output = family_named(result.family).output
    meaning = Template(output.meaning).substitute(coefficients=COEFFICIENTS)
    printing = Template(output.printing).substitute(spec_key=MODEL_SPEC_KEY)
    sections = [f"# {markdown_text(result.title)}", *map(markdown_text, result_in_words(result)), about]
    sections.append(f"`{COEFFICIENTS}` has the estimates in the units of the columns.")
    # The example program reads a CSV file.
    if has_plain_cells(table):
        sections.append(table_usage(table, _output_code(printing, graph), keeps_missing=True))
    sections.append(
        f"## {graph}\n\n`{INPUTS}` is float32 [n, {len(table.value_names)}], in the columns' own units. A missing "
        "number is NaN. A column of words has 1 at its category, and only zeros if it is empty. "
        f"`{output.name}` is {meaning}. A linear model returns NaN for a row with a "
        "missing value, or with an unknown category.\n\n"
        f"The order of the values: {markdown_text(', '.join(table.value_names))}."
    )
    return "\n\n".join(sections) + "\n"


def _output_code(printing: str, graph: str) -> str:
    """Return the end of the README's program.

    ``table_usage`` writes the beginning, which has the imports and defines ``examples`` and ``row_numbers``.
    """
    return f"""session = onnxruntime.InferenceSession("{graph}", providers=["CPUExecutionProvider"])
outputs = session.run(None, {{"{INPUTS}": examples}})[0] if len(examples) else []
for number, output in zip(row_numbers, outputs):
    if numpy.isnan(output).any():
        print(f"row {{number}} has no prediction: it has a missing value, or an unknown category")
    else:
{indent(printing, " " * 8)}"""
