"""Write the usage section of an exported model's README.md: Python programs that predict without fedbus."""

from __future__ import annotations

import csv
import io
import re

import numpy as np
from PIL import Image

from fedbus.artifacts.exported.inference import MODEL_SPEC_KEY
from fedbus.artifacts.graph_names import INPUTS, LOGITS, PIXELS, QUANTITY
from fedbus.artifacts.manifest import POOLING_KEY, TOKENIZER, ArtifactManifest
from fedbus.artifacts.model_input import input_of
from fedbus.artifacts.model_specs import ImageSpec, ModelFacts, TextClassifierSpec, TextSpec, quantity_in
from fedbus.data.dataset import SCHEMA_NAME
from fedbus.data.image_format import ImageFormat, Resizing
from fedbus.data.tables.marks import GAPS, NO_CELLS, YES_CELLS
from fedbus.data.tables.schema import (
    CategoryColumn,
    Column,
    DateColumn,
    NumberColumn,
    Scaling,
    TableSchema,
    YesNoColumn,
)
from fedbus.data.tokens import TOKENIZER_NAME
from fedbus.data.wording import markdown_text, some_of

PICTURE = "picture.jpg"
ROWS = "rows.csv"
"""Name of the file with new rows that the program reads."""
_EXAMPLE_TEXTS = '["You have won a prize! Reply now to claim it.", "Shall we meet at noon?"]'
_GROUPS = r"(?:\d\d,)*\d{3}(?!\d)"
"""Matches what follows a separator of thousands, also in Indian numbers such as 1,23,456."""
_FAR = 20
"""Factor by which a number must miss the range of the training before the program warns. 9.755 alone can mean 9755."""


def usage_section(
    manifest: ArtifactManifest,
    *,
    pretrained: bool,
    onnx: str = "",
    scaling: Scaling | None = None,
    table: TableSchema | None = None,
) -> str:
    """Return Markdown with programs that load the exported files, or an empty text if there is nothing to describe.

    For standardised data, the text also lists the columns with their mean and standard deviation.

    Args:
        manifest: the manifest of the artifacts that the model was trained with.
        pretrained: whether ``from_pretrained`` of transformers can load the folder as a full model.
        onnx: the name of the ONNX file, if there is one.
        scaling: the standardisation of the training data, if any. The ONNX file applies it itself.
        table: the schema of the table with the training data, if any.
    """
    if isinstance(manifest.model, TextClassifierSpec):
        return _text_usage(manifest, pretrained=pretrained, onnx=onnx)
    if not isinstance(manifest.model, ImageSpec):
        program = _with_examples(manifest.model, onnx, table)
        columns = _columns_table(manifest.model, scaling, onnx) if scaling else ""
        return f"{program}\n\n{columns}".strip()
    programs = [_image_with_transformers(manifest)] if pretrained else []
    if onnx:
        programs.append(_image_with_onnxruntime(manifest, onnx))
    return "\n\n".join([_preprocessing_code(manifest), *programs])


def _with_examples(model: ModelFacts, file: str, table: TableSchema | None) -> str:
    """Return the program for a model of vectors or text: for rows of its table, or else for arrays.

    Without an ONNX file, there is only the program that reads rows.
    """
    if table is not None and has_plain_cells(table):
        return table_usage(table, _output_code(model, file) if file else "")
    if not file:
        return ""
    content = "token ids" if isinstance(model, TextSpec) else "values"
    shape = ", ".join(map(str, model.input_shape))
    return f"""## Use it

With onnxruntime, for examples float32 [n, {shape}] of {content}:

```python
import json, numpy, onnxruntime

examples = numpy.zeros((1, {shape}), "float32")
{_output_code(model, file)}
```"""


def _output_code(model: ModelFacts, file: str) -> str:
    """Return the end of a program. It prints the prediction for each of the `examples`, which are an array."""
    if quantity_in(model):
        return f"""session = onnxruntime.InferenceSession("{file}", providers=["CPUExecutionProvider"])
print(session.run(["{QUANTITY}"], {{"{INPUTS}": examples}})[0])"""
    # A text model returns logits for every position. The program predicts only the token after the last one.
    last = "[:, -1]" if isinstance(model, TextSpec) else ""
    return f"""session = onnxruntime.InferenceSession("{file}", providers=["CPUExecutionProvider"])
classes = json.loads(session.get_modelmeta().custom_metadata_map["{MODEL_SPEC_KEY}"])["classes"]
logits = session.run(["{LOGITS}"], {{"{INPUTS}": examples}})[0]{last}
print([classes[at] for at in logits.argmax(axis=1)])"""


def _columns_table(model: ModelFacts, scaling: Scaling, onnx: str) -> str:
    """Return a table with the name, mean and standard deviation of each input value, and the class names."""
    names = scaling.columns or tuple(f"value {number}" for number in range(len(scaling.mean)))
    onnx_note = f"`{onnx}` takes the original values and does this itself. " if onnx else ""
    lines = [
        "## Columns and classes",
        "",
        "An example has these values, in this order. The model was trained on (value - mean) / standard deviation.",
        f"{onnx_note}If you use only the weights, standardise the values first.",
        "",
        "| column | mean | standard deviation |",
        "| --- | --- | --- |",
    ]
    for name, mean, deviation in zip(names, scaling.mean, scaling.deviation, strict=True):
        lines.append(f"| {markdown_text(name)} | {mean:.9g} | {deviation:.9g} |")
    if quantity_in(model):
        return "\n".join(lines)
    return "\n".join(
        [*lines, "", f"The classes, in the order of the logits: {markdown_text(some_of(model.classes, 100))}."]
    )


def _preprocessing_code(manifest: ArtifactManifest) -> str:
    """Return the program that prepares an image as `fedbus data prepare` does (``image_files.read_image``)."""
    expected = input_of(manifest)
    grey, width, height = expected.image.channels == 1, expected.image.width, expected.image.height
    # The pipeline of transformers converts every image to RGB, even for a model with one channel.
    pipeline_note = (
        ' `pipeline("image-classification")` of transformers converts images to RGB, which this model does not accept.'
        if grey
        else ""
    )
    return f"""## Use it

The model takes images as `fedbus data prepare` converts them: upright, with a white background instead of transparency,
{"greyscale" if grey else "RGB"}, {width} x {height} pixels.{pipeline_note} In this folder:

```python
from PIL import Image, ImageOps

photo = ImageOps.exif_transpose(Image.open("{PICTURE}")).convert("RGBA")
photo = Image.alpha_composite(Image.new("RGBA", photo.size, "white"), photo).convert("{"L" if grey else "RGB"}")
{_resizing_program(expected.resizing, expected.image)}
```"""


def _resizing_program(resizing: Resizing, target: ImageFormat) -> str:
    """Return the lines that make `picture` from `photo`, with the same pixels as ``image_files.read_image``."""
    resample = f"Image.Resampling.{Image.Resampling(resizing.resample).name}"
    size = (target.width, target.height)
    half = "round(({}) / 2)" if resizing.rounded == "crop" else "({}) // 2"
    if resizing.shortest_edge is not None:
        scaled = f"{resizing.shortest_edge} * side / min(photo.size)"
        sides = f"({'round' if resizing.rounded == 'edge' else 'int'}({scaled}) for side in photo.size)"
    elif resizing.whole is not None:
        sides = f"{resizing.whole[1]}, {resizing.whole[0]}"
    else:
        return f"picture = photo.resize({size}, {resample})"
    left, top = half.format(f"width - {size[0]}"), half.format(f"height - {size[1]}")
    return f"""width, height = {sides}
left, top = {left}, {top}
picture = photo.resize((width, height), {resample}).crop((left, top, left + {size[0]}, top + {size[1]}))"""


def _image_with_transformers(manifest: ArtifactManifest) -> str:
    config = manifest.base.get("config")
    # Their weights load only with the library that defines the model.
    is_timm = isinstance(config, dict) and config.get("model_type") == "timm_wrapper"
    packages = ", timm and torchvision" if is_timm else ""
    return f"""With transformers{packages}. The image processor resizes the photo:

```python
from transformers import AutoImageProcessor, AutoModelForImageClassification

model, processor = AutoModelForImageClassification.from_pretrained("."), AutoImageProcessor.from_pretrained(".")
logits = model(**processor(photo, return_tensors="pt")).logits
print(model.config.id2label[logits.argmax().item()])
```"""


def _image_with_onnxruntime(manifest: ArtifactManifest, file: str) -> str:
    model = manifest.images
    shape = (model.height, model.width, model.channels)
    return f"""With onnxruntime:

```python
import json, numpy, onnxruntime

session = onnxruntime.InferenceSession("{file}", providers=["CPUExecutionProvider"])
pixels = (numpy.asarray(picture).reshape{shape} / 255 - {list(model.mean)}) / {list(model.std)}
logits = session.run(["{LOGITS}"], {{"{PIXELS}": pixels.transpose(2, 0, 1)[None].astype("float32")}})[0]
print(json.loads(session.get_modelmeta().custom_metadata_map["{MODEL_SPEC_KEY}"])["classes"][logits.argmax()])
```"""


def _text_usage(manifest: ArtifactManifest, *, pretrained: bool, onnx: str) -> str:
    """Return the programs for a text classifier. The arguments are those of ``usage``."""
    programs = [_texts_with_onnxruntime(onnx, has_tokenizer=TOKENIZER in manifest.files)] if onnx else []
    if pretrained:
        programs.append(_texts_with_transformers(manifest))
    return "\n\n".join(["## Use it", *programs]) if programs else ""


def _texts_with_onnxruntime(file: str, *, has_tokenizer: bool) -> str:
    imports, encode = (
        (
            "\nfrom tokenizers import Tokenizer",
            f"""tokenizer = Tokenizer.from_file("{TOKENIZER_NAME}")
tokenizer.enable_truncation(model["tokens"])
tokenizer.enable_padding(length=model["tokens"], pad_id=model["padding"])
ids = numpy.array([encoding.ids for encoding in tokenizer.encode_batch(texts)], "float32")""",
        )
        if has_tokenizer
        else (
            "",
            """ids = numpy.full((len(texts), model["tokens"]), model["padding"], "float32")
for row, text in zip(ids, texts):
    encoded = text.encode()[: len(row)]
    row[: len(encoded)] = list(encoded)""",
        )
    )
    return f"""With onnxruntime{" and tokenizers" if has_tokenizer else ""}, in this folder:

```python
import json, numpy, onnxruntime{imports}

texts = {_EXAMPLE_TEXTS}
session = onnxruntime.InferenceSession("{file}", providers=["CPUExecutionProvider"])
model = json.loads(session.get_modelmeta().custom_metadata_map["{MODEL_SPEC_KEY}"])
{encode}
logits = session.run(["{LOGITS}"], {{"{INPUTS}": ids}})[0]
print([model["classes"][at] for at in logits.argmax(axis=1)])
```"""


def _texts_with_transformers(manifest: ArtifactManifest) -> str:
    pooling = manifest.base.get(POOLING_KEY)
    if not isinstance(pooling, dict):
        return f"""With transformers:

```python
from transformers import pipeline

classify = pipeline("text-classification", model=".", truncation=True, max_length={manifest.model.input_shape[0]})
print(classify({_EXAMPLE_TEXTS}))
```"""
    return f"""With transformers, which has no class for this model, because its head takes the mean of all tokens:

```python
import torch
from safetensors.torch import load_file
from transformers import AutoModel, AutoTokenizer

texts = {_EXAMPLE_TEXTS}
encoder, tokenizer = AutoModel.from_pretrained("."), AutoTokenizer.from_pretrained(".")
tensors = load_file("model.safetensors")
batch = tokenizer(texts, truncation=True, max_length={manifest.model.input_shape[0]}, padding=True, return_tensors="pt")
mask = batch["attention_mask"][:, :, None]
with torch.no_grad():
    states = encoder(**batch, output_hidden_states=True).hidden_states
means = torch.stack([(states[layer] * mask).sum(1) / mask.sum(1) for layer in {pooling["layers"]}], 1)
features = {pooling["length"]:.9g} * torch.nn.functional.normalize(means - tensors["centre"], dim=-1)
logits = features.flatten(1) @ tensors["head.weight"].T + tensors["head.bias"]
print([encoder.config.id2label[at] for at in logits.argmax(1).tolist()])
```"""


def has_plain_cells(schema: TableSchema) -> bool:
    """Return whether a CSV file can have the columns. It cannot if a cell has several numbers, as in NPZ files."""
    return all(column.width == 1 for column in schema.columns if isinstance(column, NumberColumn))


def table_usage(schema: TableSchema, output: str, *, keeps_gaps: bool = False) -> str:
    """Return Markdown with an example of a CSV file, and with a program that prints the predictions for its rows.

    Args:
        schema: the schema of the training data. The program applies it as `fedbus data prepare` does.
        output: the end of the program. It computes and prints the predictions for `examples`, float32 [n, values].
            It is empty without an ONNX file.
        keeps_gaps: whether a missing number becomes NaN, instead of the schema's value for gaps.
    """
    packages = ["numpy", *(["onnxruntime"] if output else []), *(["pandas"] if _has(schema, DateColumn) else [])]
    result = "prints the predictions" if output else "makes the array `examples`, which is not standardised yet"
    return f"""## Use it

Save new rows as `{ROWS}`, with the columns of the original table in any order:

{_fenced("csv", _example_csv(schema))}

This program reads them as `{SCHEMA_NAME}` describes, and {result}. It needs {" and ".join(packages)}:

{_fenced("python", f"{_reading_code(schema, packages, keeps_gaps=keeps_gaps)}{output}")}"""


def _reading_code(schema: TableSchema, packages: list[str], *, keeps_gaps: bool) -> str:
    """Return a program that reads the rows into `examples`. It handles only the types of columns that the table has."""
    encode = notation = ""
    columns = 'json.load(file)["columns"]'
    if keeps_gaps:
        columns = f"[dict(column, gap=numpy.nan) for column in {columns}]"
    if _has(schema, CategoryColumn):
        encode += r"""
    if column["type"] == "category":
        names = column["categories"]
        if cell not in names:
            key = re.sub(r"^(-?\d+)\.0+$", r"\1", cell).casefold().rstrip(".")  # 2.0 is 2, and Oslo. is oslo
            cell = next((name for name in names if name.casefold().rstrip(".") == key), cell)
        is_other = cell.lower() not in GAPS and cell not in names
        if is_other:
            warn(f"{column['name']} has the unknown word {cell!r}, which counts as other")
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
        day_first = "" if schema.day_first else ' and "." in cell'
        encode += f"""
    if column["type"] == "date":
        date = pandas.to_datetime(cell, dayfirst=not cell[:4].isdigit(){day_first})
        return [(date - pandas.Timestamp(column["first"])) / pandas.Timedelta(days=1)]"""
    if _has(schema, NumberColumn):
        # New rows can come from another program than those of the training. The sort keeps the schema's sign in a tie.
        notation = rf"""
# Find the decimal sign from the signs that cannot separate thousands.
numbers = " ".join(row[column["name"]] for row in rows for column in columns if column["type"] == "number")
signs = re.findall(r"(?<=\b0)[.,]|[.,](?=\d)(?!{_GROUPS})", numbers)
decimal, thousands = sorted("{",." if schema.decimal == "," else ".,"}", key=signs.count, reverse=True)"""
        if any(isinstance(column, NumberColumn) and column.unit for column in schema.columns):
            encode += """
    cell = cell.replace(column.get("unit", ""), "")"""
        has_codes = any(isinstance(column, NumberColumn) and column.gap_codes for column in schema.columns)
        codes = (
            has_codes
            * """
    if value in column.get("gap_codes", []):
        return [column["gap"]]"""
        )
        # Only signs before three digits are removed, so 72,5 in the wrong notation does not become 725.
        encode += rf"""
    cell = re.sub(re.escape(thousands) + r"(?={_GROUPS})", "", cell)
    value, low, high = float(cell.replace(decimal, ".").strip("%€$£ ")), column["low"], column["high"]{codes}
    if max(low - value, value - high) > {_FAR} * (high - low) or 0 < {_FAR} * value < low:
        print(f"row {{number}}: {{column['name']}} is read as {{value:g}}, far outside {{low:g}} to {{high:g}};",
              f"check its unit, and write {{decimal!r}} as the decimal sign")
    return [value]"""
    return f"""import csv, json, re, sys
import {", ".join(packages)}

GAPS = {sorted(GAPS)}

def warn(problem):
    print(f"row {{number}}: {{problem}}", file=sys.stderr)

def encode(column, cell):{encode}

def read(column, cell):
    try:
        return encode(column, cell.strip())
    except ValueError:
        warn(f"{{column['name']}} has the unreadable cell {{cell!r}}, which counts as empty")
        return [column["gap"]]

with open("{SCHEMA_NAME}", encoding="utf-8") as file:
    columns = {columns}
with open("{ROWS}", encoding="utf-8-sig", newline="") as file:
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
    if all(row[name].strip().lower() in GAPS for name in reader.fieldnames):
        print(f"row {{number}} is left out: it is empty")
        continue
    values = {{column["name"]: read(column, row[column["name"]]) for column in columns}}
    missing = [name for name, encoded in values.items() if None in encoded]
    if missing:
        print(f"row {{number}} is left out: no value in the column {{missing[0]}}")
    else:
        row_numbers.append(number)
        examples.append([value for encoded in values.values() for value in encoded])
examples = numpy.array(examples, "float32").reshape(-1, {len(schema.value_names)})
"""


def _has(schema: TableSchema, *types: type[Column]) -> bool:
    return any(isinstance(column, types) for column in schema.columns)


def _example_csv(schema: TableSchema) -> str:
    """Return a header and a row with typical cells."""
    stream = io.StringIO()
    writer = csv.writer(stream, delimiter=";" if schema.decimal == "," else ",", lineterminator="\n")
    writer.writerow([column.name for column in schema.columns])
    writer.writerow([_typical_cell(column, schema.decimal) for column in schema.columns])
    return stream.getvalue()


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
    fence = "`" * max(3, 1 + max(map(len, re.findall("`+", text)), default=0))
    return f"{fence}{language}\n{text.rstrip()}\n{fence}"
