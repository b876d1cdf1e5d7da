"""Write the Python program that applies an exported model to new rows of a table, without fedbus.

The program goes into the model's README.md. It reads a CSV file, and encodes its cells as the table's schema describes:
the same categories, units, dates and imputed values as in the training. To stay short, it has code only for
the types of columns that this table has. So it is put together from pieces of text.

In the program, `encode(column, cell)` returns the model's input values for one cell. `column` is an entry of the
schema's JSON file. Its "gap" replaces a missing cell. The pieces share the program's global variables `number` (of the
current row), `decimal` and `thousands` (the separators in numbers).
"""

from __future__ import annotations

import csv
import io
import re

import numpy as np

from fedbus.bus.escapes import escaped_lines
from fedbus.bus.process.usage_reports import ONNXRUNTIME, code_without_reports
from fedbus.data.dataset import SCHEMA_NAME
from fedbus.data.encodings import ENCODINGS
from fedbus.data.tables.marks import BOUND_SIGN, MISSING_MARKS, NO_CELLS, YES_CELLS
from fedbus.data.tables.schema import CategoryColumn, Column, DateColumn, NumberColumn, TableSchema, YesNoColumn

ROWS = "rows.csv"
"""Name of the file with new rows that the program reads."""
_GROUPS = r"(?:\d\d,)*\d{3}(?!\d)"
"""Matches what follows a separator of thousands, also in Indian numbers such as 1,23,456."""
_FAR = 20
"""Factor by which a number must miss the range of the training before the program warns. This catches a misread
separator: 9.755 means 9755 in German notation."""
_DECODING_CODE = f"""with open("{ROWS}", "rb") as file:
    content = file.read()
choices = {list(ENCODINGS)}
found = chardet.detect(content, max_bytes=len(content) + 1, include_encodings=choices, compat_names=False)
if found["encoding"] == "cp1252" and not content.isascii():
    print("{ROWS} is not UTF-8, so it is read as CP1252; if letters are wrong, save it as UTF-8", file=sys.stderr)
text = content.decode(found["encoding"] or "utf-8", errors="replace")"""
"""The lines that read the rows into `text`. Western versions of Excel write CP1252, and Windows PowerShell UTF-16."""


_CENTURY_CODE = """
        if "last" in column and str(date.year) not in cell:  # a two-digit year
            date = date.replace(year=int(column["last"][:2]) * 100 + date.year % 100)
            if f"{date:%Y-%m-%d}" > column["last"]:
                date = date.replace(year=date.year - 100)"""


def has_plain_cells(schema: TableSchema) -> bool:
    """Return whether a CSV file can have the columns. It cannot if a cell has several numbers, as in NPZ files."""
    return all(column.width == 1 for column in schema.columns if isinstance(column, NumberColumn))


def table_usage(schema: TableSchema, output: str, *, keeps_missing: bool = False) -> str:
    """Return Markdown with an example of a CSV file, and with a program that prints the predictions for its rows.

    Args:
        schema: the schema of the training data. The program applies it as `fedbus data prepare` does.
        output: the code at the end of the program. It computes and prints the predictions for `examples`, float32
            [n, values]. It is empty if the export has no ONNX file.
        keeps_missing: whether a missing number becomes NaN, instead of the schema's imputed value.
    """
    packages = ["chardet", "numpy"]
    if output:
        packages.append("onnxruntime")
    if _has(schema, DateColumn):
        packages.append("pandas")
    program = _reading_code(schema, packages, keeps_missing=keeps_missing) + output
    if output:
        program = f"{code_without_reports(ONNXRUNTIME)}\n{program}"
    result = "prints the predictions" if output else "makes the array `examples`, which is not standardised yet"
    needed = f"{', '.join(packages[:-1])} and {packages[-1]}"
    return f"""## Use it

Go to this folder, and save new rows as `{ROWS}`, with the columns of the original table in any order:

{_fenced("csv", _example_csv(schema))}{_escapes_note(schema)}

This program reads them as `{SCHEMA_NAME}` describes, and {result}. It needs {needed}:

{_fenced("python", program)}"""


def _reading_code(schema: TableSchema, packages: list[str], *, keeps_missing: bool) -> str:
    """Return a program that reads the rows into `examples`."""
    encode = _encoding_code(schema)
    notation = _notation_code(schema) if _has(schema, NumberColumn) else ""
    columns = 'json.load(file)["columns"]'
    if keeps_missing:
        columns = f"[dict(column, gap=numpy.nan) for column in {columns}]"
    return f"""import csv, io, json, re, sys
import {", ".join(packages)}

GAPS = {sorted(MISSING_MARKS)}

def shown(name):
    return name if name.isprintable() else repr(name)

def warn(problem):
    print(f"row {{number}}: {{problem}}", file=sys.stderr)

def encode(column, cell):{encode}

def read(column, cell):
    try:
        return encode(column, cell.strip())
    except ValueError:
        warn(f"{{shown(column['name'])}} has the unreadable cell {{cell!r}}, which counts as empty")
        return [column["gap"]]

with open("{SCHEMA_NAME}", encoding="utf-8") as file:
    columns = {columns}
{_DECODING_CODE}
with io.StringIO(text, newline="") as file:
    separator = max(",;\\t", key=file.readline().count)
    file.seek(0)
    reader = csv.DictReader(file, delimiter=separator, restval="")
    needed = [column["name"] for column in columns]
    reader.fieldnames = [name if name in needed else name.strip() for name in reader.fieldnames or []]
    rows = list(reader)
for name in needed:
    if rows and name not in reader.fieldnames:
        sys.exit(f"{ROWS} needs the column {{name!r}}; it has {{reader.fieldnames}}"){notation}
examples, row_numbers = [], []
for number, row in enumerate(rows, 2):
    if not any(row[name].strip() for name in reader.fieldnames):
        print(f"row {{number}} is left out: it is empty")
        continue
    row_numbers.append(number)
    examples.append([value for column in columns for value in read(column, row[column["name"]])])
examples = numpy.array(examples, "float32").reshape(-1, {len(schema.value_names)})
"""


def _encoding_code(schema: TableSchema) -> str:
    """Return the body of the program's function `encode`, with a branch for each type of column."""
    encode = ""
    if _has(schema, CategoryColumn):
        # A category is one-hot encoded, with a last value for all words that the schema does not list.
        encode += r"""
    if column["type"] == "category":
        names = column["categories"]
        if cell not in names:
            key = re.sub(r"^(-?\d+)\.0+$", r"\1", cell).casefold().rstrip(".")  # 2.0 is 2, and Oslo. is oslo
            similar = [name for name in names if name.casefold().rstrip(".") == key]
            cell = similar[0] if len(similar) == 1 else cell
        is_other = cell.lower() not in GAPS and cell not in names
        if is_other:
            warn(f"{shown(column['name'])} has the unknown word {cell!r}, which counts as other")
        return [cell == name for name in names] + [is_other]"""
    if _has(schema, NumberColumn, DateColumn, YesNoColumn):
        encode += """
    if cell.lower() in GAPS:
        return [column["gap"]]"""
    if _has(schema, YesNoColumn):
        encode += f"""
    if column["type"] == "yes-no":
        if cell.lower() in "{" ".join(sorted(YES_CELLS))}".split():
            return [1]
        if cell.lower() in "{" ".join(sorted(NO_CELLS))}".split():
            return [0]
        raise ValueError(cell)"""
    if _has(schema, DateColumn):
        # A date becomes the days since the column's first date. Dates with dots, as 05.01.2024, begin with the day.
        day_first = "" if schema.day_first else ' and "." in cell'
        has_last = any(isinstance(column, DateColumn) and column.last for column in schema.columns)
        encode += f"""
    if column["type"] == "date":
        date = pandas.to_datetime(cell, dayfirst=not cell[:4].isdigit(){day_first}){_CENTURY_CODE if has_last else ""}
        if date.year in (1, 9999):  # no start or no end
            return [column["gap"]]
        return [(date - pandas.Timestamp(column["first"])) / pandas.Timedelta(days=1)]"""
    if _has(schema, NumberColumn):
        encode += _number_code(schema)
    return encode


def _number_code(schema: TableSchema) -> str:
    """Return the last branch of `encode`, which parses a number."""
    numbers = [column for column in schema.columns if isinstance(column, NumberColumn)]
    unit = ""
    if any(column.unit for column in numbers):
        unit = """
    cell = cell.replace(column.get("unit", ""), "")"""
    bounds = ""
    if any(column.bounds for column in numbers):
        bounds = f"""
    limit = re.sub(r"{BOUND_SIGN}", "", cell) if column.get("bounds") else cell  # <5 counts as 5
    is_bound, cell = limit != cell, limit"""
    codes = ""
    if any(column.gap_codes for column in numbers):
        # These are numbers that stand for a missing value, such as -999.
        codes = f"""
    if value in column.get("gap_codes", []){" and not is_bound" if bounds else ""}:
        return [column["gap"]]"""
    # A separator of thousands is removed only before a group of digits, so that 72,5 never becomes 725.
    return rf"""{bounds}{unit}
    cell = re.sub(re.escape(thousands) + r"(?={_GROUPS})", "", cell)
    value, low, high = float(cell.replace(decimal, ".").strip("%€$£ ")), column["low"], column["high"]{codes}
    if max(low - value, value - high) > {_FAR} * (high - low) or 0 < {_FAR} * value < low:
        print(f"row {{number}}: {{shown(column['name'])}} is read as {{value:g}}, far outside {{low:g}} to {{high:g}};",
              f"check its unit, and write {{decimal!r}} as the decimal sign")
    return [value]"""


def _notation_code(schema: TableSchema) -> str:
    """Return the lines that find the decimal sign, because new rows can come from another program than the old ones."""
    # The program counts the points and commas that follow a lone 0, or that no group of three digits follows. The more
    # frequent one is the decimal sign. In a tie, the stable sort chooses the schema's sign, which comes first here.
    signs = ",." if schema.decimal == "," else ".,"
    return rf"""
# Find the decimal sign from the signs that cannot separate thousands.
numbers = " ".join(row[column["name"]] for row in rows for column in columns if column["type"] == "number")
signs = re.findall(r"(?<=\b0)[.,]|[.,](?=\d)(?!{_GROUPS})", numbers)
decimal, thousands = sorted("{signs}", key=signs.count, reverse=True)"""


def _has(schema: TableSchema, *types: type[Column]) -> bool:
    return any(isinstance(column, types) for column in schema.columns)


def _example_csv(schema: TableSchema) -> str:
    """Return a header and a row with typical cells."""
    stream = io.StringIO()
    writer = csv.writer(stream, delimiter=";" if schema.decimal == "," else ",", lineterminator="\n")
    # Line breaks stay, because they are usual in the headers of spreadsheets.
    writer.writerows(map(escaped_lines, row) for row in _example_rows(schema))
    return stream.getvalue()


def _example_rows(schema: TableSchema) -> tuple[list[str], list[str]]:
    names = [column.name for column in schema.columns]
    return names, [_typical_cell(column, schema.decimal) for column in schema.columns]


def _escapes_note(schema: TableSchema) -> str:
    """Return a sentence on the example if it cannot be copied as it is."""
    names, cells = _example_rows(schema)
    if all(escaped_lines(text) == text for text in (*names, *cells)):
        return ""
    return "\n\nEscapes such as `\\x1b` stand for control characters, which your file needs as the original has them."


def _typical_cell(column: Column, decimal: str) -> str:
    match column:
        case CategoryColumn(categories=categories):
            return categories[0] if categories else ""
        case DateColumn(first=first):
            return first
        case YesNoColumn():
            return "yes"
        case _:
            middle = (column.low + column.high) / 2
            digits = np.format_float_positional(middle, precision=3, fractional=False, trim="-")
            return f"{digits.replace('.', decimal)} {column.unit}".strip()


def _fenced(language: str, text: str) -> str:
    """Return a Markdown code block. Its fence is longer than all runs of backticks in the text, which cannot end it."""
    longest_run = max(map(len, re.findall("`+", text)), default=0)
    fence = "`" * max(3, longest_run + 1)
    return f"{fence}{language}\n{text.rstrip()}\n{fence}"
