"""Write a header and rows of typed cells in each format that a site with a privacy budget accepts."""

from __future__ import annotations

import csv
import gzip
import io
import json
import re
import zipfile
from collections.abc import Callable
from datetime import date
from functools import partial
from pathlib import Path
from typing import Any
from xml.sax.saxutils import escape

import numpy as np
import polars

Rows = list[list[Any]]
_EXCEL_DAY_ZERO = date(1899, 12, 30)
_NOT_IN_XML = re.compile("[\0-\x08\x0b\x0c\x0e-\x1f\ud800-\udfff]")


class Raw(str):
    """A cell that a careless export writes into a line without quotes."""


def _text(cell: Any, decimal: str = ".") -> str:
    if isinstance(cell, date):
        return f"{cell.day:02}/{cell.month:02}/{cell.year:04}"
    if isinstance(cell, float):
        return str(cell).replace(".", decimal)
    return "" if cell is None else str(cell)


def _lines(rows: Rows, separator: str = ",", decimal: str = ".") -> str:
    def written(cell: Any) -> str:
        if isinstance(cell, Raw):
            return cell
        line = io.StringIO()
        csv.writer(line, delimiter=separator).writerow([_text(cell, decimal)])
        return line.getvalue().removesuffix("\r\n")

    return "".join(separator.join(map(written, row)) + "\n" for row in rows)


def _csv(path: Path, rows: Rows, above: str = "", encoding: str = "utf-8", **notation: str) -> None:
    errors = "replace" if encoding == "cp1252" else "surrogatepass"
    content = (above + _lines(rows, **notation)).encode(encoding, errors)
    path.write_bytes(gzip.compress(content) if path.suffix == ".gz" else content)


def _zip(path: Path, rows: Rows) -> None:
    with zipfile.ZipFile(path, "w") as archive:
        archive.writestr("rows.csv", _lines(rows).encode("utf-8", "replace"))


def _arff(path: Path, rows: Rows) -> None:
    header = "@relation r\n" + "".join(f"@attribute {name} string\n" for name in rows[0]) + "@data\n"
    escaped = [
        [Raw(cell if isinstance(cell, Raw) else repr(_text(cell)).replace("\\xa0", "\xa0")) for cell in row]
        for row in rows[1:]
    ]
    _csv(path, escaped, above=header)


def _json(path: Path, rows: Rows, layout: str) -> None:
    names, *cells = rows
    records = [dict(zip(names, row, strict=False)) for row in cells]
    for record, row in zip(records, cells, strict=True):
        if len(row) > len(names):
            record["Erna Miller"] = row[-1]
    layouts = {
        "records": records,
        "table": {"schema": {}, "data": records},
        "split": {"columns": names, "data": cells},
        "values": rows,
        "index": dict(enumerate(records)),
        "lists": {name: [record.get(name) for record in records] for name in names},
        "columns": {name: {row: record.get(name) for row, record in enumerate(records)} for name in names},
    }
    dump = partial(json.dumps, default=_text)
    path.write_text("\n".join(map(dump, records)) if layout == "lines" else dump(layouts[layout]))


def _xml_text(cell: Any) -> str:
    return escape(_NOT_IN_XML.sub("?", _text(cell)))


def _is_number(cell: Any) -> bool:
    return isinstance(cell, int | float) and abs(cell) < 1e308


def write_xlsx(path: Path, sheets: dict[str, Rows]) -> Path:
    """Write a minimal workbook."""
    main = 'xmlns="http://schemas.openxmlformats.org/spreadsheetml/2006/main"'
    links = "http://schemas.openxmlformats.org/officeDocument/2006/relationships"
    package = "http://schemas.openxmlformats.org/package/2006"

    def cell(value: Any) -> str:
        if isinstance(value, bool):
            return f'<c t="b"><v>{value:d}</v></c>'
        if isinstance(value, date):
            return f'<c s="1"><v>{(value - _EXCEL_DAY_ZERO).days}</v></c>'
        if _is_number(value):
            return f"<c><v>{value}</v></c>"
        return f'<c t="inlineStr"><is><t>{_xml_text(value)}</t></is></c>'

    with zipfile.ZipFile(path, "w") as archive:
        names, relations = "", ""
        for at, (name, rows) in enumerate(sheets.items(), 1):
            names += f'<sheet name="{name}" sheetId="{at}" r:id="r{at}"/>'
            relations += f'<Relationship Id="r{at}" Type="{links}/worksheet" Target="worksheets/{at}.xml"/>'
            data = "".join(f"<row>{''.join(map(cell, row))}</row>" for row in rows)
            archive.writestr(f"xl/worksheets/{at}.xml", f"<worksheet {main}><sheetData>{data}</sheetData></worksheet>")
        archive.writestr("xl/workbook.xml", f'<workbook {main} xmlns:r="{links}"><sheets>{names}</sheets></workbook>')
        styles = '<cellXfs><xf numFmtId="0"/><xf numFmtId="14"/></cellXfs>'
        archive.writestr("xl/styles.xml", f"<styleSheet {main}>{styles}</styleSheet>")
        archive.writestr(
            "xl/_rels/workbook.xml.rels",
            f'<Relationships xmlns="{package}/relationships">{relations}</Relationships>',
        )
        archive.writestr(
            "_rels/.rels",
            f'<Relationships xmlns="{package}/relationships">'
            f'<Relationship Id="r0" Type="{links}/officeDocument" Target="xl/workbook.xml"/></Relationships>',
        )
        archive.writestr("[Content_Types].xml", f'<Types xmlns="{package}/content-types"/>')
    return path


def _ods(path: Path, rows: Rows) -> None:
    def cell(value: Any) -> str:
        if isinstance(value, bool):
            attributes = f'"boolean" office:boolean-value="{str(value).lower()}"'
        elif isinstance(value, date):
            attributes = f'"date" office:date-value="{value}"'
        else:
            attributes = f'"float" office:value="{value}"' if _is_number(value) else '"string"'
        text = f"<text:p>{_xml_text(value)}</text:p>"
        return f"<table:table-cell office:value-type={attributes}>{text}</table:table-cell>"

    table = "".join(f"<table:table-row>{''.join(map(cell, row))}</table:table-row>" for row in rows)
    with zipfile.ZipFile(path, "w") as archive:
        archive.writestr("mimetype", "application/vnd.oasis.opendocument.spreadsheet")
        archive.writestr("META-INF/manifest.xml", "<manifest:manifest/>")
        archive.writestr(
            "content.xml", f'<office:body><table:table table:name="rows">{table}</table:table></office:body>'
        )


def _typed_columns(rows: Rows) -> dict[str, list[Any]]:
    """Give each column the type of most of its cells. A cell that this type cannot hold becomes missing."""
    names, *cells = rows
    columns = {}
    for index, name in enumerate(names):
        column = [row[index] if index < len(row) else None for row in cells]
        types = [*map(type, column)]
        usual = max(types, key=types.count)
        if usual is str:
            columns[name] = [_text(cell).encode("utf-8", "replace").decode() for cell in column]
        else:
            fits = [type(cell) is usual and (usual is not int or abs(cell) < 2**63) for cell in column]
            columns[name] = [cell if fit else None for cell, fit in zip(column, fits, strict=True)]
    return columns


def _npz(path: Path, rows: Rows) -> None:
    arrays = {}
    for name, cells in _typed_columns(rows).items():
        types = {*map(type, cells)}
        arrays[name] = np.array(cells, str if str in types else "datetime64[D]" if date in types else float)
    np.savez(path, **arrays)


WRITERS: dict[str, Callable[[Path, Rows], None]] = {
    "plain.csv": _csv,
    "german.csv": partial(_csv, above="sep=;\nÄrzte\n\n", encoding="cp1252", separator=";", decimal=","),
    "wide.tsv": partial(_csv, encoding="utf-16", separator="\t"),
    "blanks.txt": partial(_csv, above="# export\n# ", separator=" "),
    "headless.csv": lambda path, rows: _csv(path, rows[1:], above="# export\n"),
    "packed.csv.gz": _csv,
    "packed.zip": _zip,
    "weka.arff": _arff,
    "lines.jsonl": partial(_json, layout="lines"),
    **{
        f"{layout}.json": partial(_json, layout=layout)
        for layout in ("records", "table", "split", "values", "index", "lists", "columns")
    },
    "book.xlsx": lambda path, rows: write_xlsx(path, {"about": [["Export"]], "rows": rows}),
    "book.ods": _ods,
    "frame.parquet": lambda path, rows: polars.DataFrame(_typed_columns(rows)).write_parquet(path),
    "arrays.npz": _npz,
}
"""The writers by the name of their file."""
